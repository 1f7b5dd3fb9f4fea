"""A small iSCSI initiator that can keep many commands in flight, and shows each status."""

import hashlib
import socket
import struct

GOOD, CHECK_CONDITION, BUSY, CONFLICT = 0, 2, 8, 0x18
RESERVE, PREEMPT, PREEMPT_AND_ABORT, REGISTER_ANYWAY = 1, 4, 5, 6
REGISTRANTS_WRITE = 5
UNIT_ATTENTION = 6
SECTOR = 512
TIMEOUT_S = 120


class LoginRefused(Exception):
    def __init__(self, status):
        super().__init__(f"status {status:#06x}")
        self.status = status


class Session:
    """Logs in with the document of `levee volume allow`, and follows redirects. `portal` is where it has ended up."""

    def __init__(self, login, portal, login_timeout_s=TIMEOUT_S):
        self.responses, self.tag, self.number = {}, 0, 0
        while portal:
            self.portal = portal
            host, port = portal.split(":")
            self.socket = socket.create_connection((host, int(port)), login_timeout_s)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.input = self.socket.makefile("rb")
            portal = self.log_in(login)
        self.socket.settimeout(TIMEOUT_S)
        self.call(bytes(6))

    def close(self):
        self.input.close()
        self.socket.close()

    def log_in(self, login):
        """Returns the portal to which it is redirected, if any."""
        keys = self.login_step(0x81, InitiatorName=login["initiator"], TargetName=login["target"], AuthMethod="CHAP")
        if "TargetAddress" not in keys:
            keys = self.login_step(0x81, CHAP_A="7")
            message = bytes([int(keys["CHAP_I"])]) + login["secret"].encode() + bytes.fromhex(keys["CHAP_C"][2:])
            self.login_step(0x81, CHAP_N="anybody", CHAP_R="0x" + hashlib.sha256(message).hexdigest())
            keys = self.login_step(0x87, MaxRecvDataSegmentLength=1 << 20)
        if "TargetAddress" not in keys:
            return None
        self.close()
        return keys["TargetAddress"].split(",")[0]

    def login_step(self, flags, **keys):
        text = "".join(f"{key}={value}\0" for key, value in keys.items()).encode()
        header, data = self.wait(self.send(0x43, flags, text, lun=b"\x80\0\0\0\0\1\0\0"))
        if header[36] > 1:
            self.close()
            raise LoginRefused(int.from_bytes(header[36:38]))
        return dict(pair.split("=", 1) for pair in data.decode().split("\0") if pair)

    def send(self, opcode, flags, data=b"", *, lun=bytes(8), length=0, cdb=b""):
        self.tag += 1
        header = struct.pack(">BBxxI8sIII4x16s", opcode, flags, len(data), lun, self.tag, length, self.number, cdb)
        self.number += not opcode & 0x40
        self.socket.sendall(header + data + bytes(-len(data) % 4))
        return self.tag

    def wait(self, tag):
        while tag not in self.responses:
            header = self.input.read(48)
            if len(header) < 48:
                raise ConnectionResetError("the target has closed the connection")
            length = int.from_bytes(header[5:8])
            self.responses[int.from_bytes(header[16:20])] = header, self.input.read(length + -length % 4)[:length]
        return self.responses.pop(tag)

    def start(self, cdb, data=b"", reads=0):
        flags = 0x80 | (0x20 if data else 0) | (0x40 if reads else 0)
        return self.send(1, flags, data, length=len(data) + reads, cdb=cdb)

    def result(self, tag):
        """The status, and the data or the sense data."""
        header, data = self.wait(tag)
        return header[3], data[2:] if header[3] == CHECK_CONDITION else data

    def call(self, cdb, data=b"", reads=0):
        """Repeats the command after unit attentions, and while the target is busy."""
        while True:
            status, found = self.result(self.start(cdb, data, reads))
            if status != BUSY and (status != CHECK_CONDITION or found[2] != UNIT_ATTENTION):
                return status, found

    def start_write(self, sector, data):
        return self.start(blocks_cdb(0x2A, sector, len(data)), data)

    def write(self, sector, data):
        return self.call(blocks_cdb(0x2A, sector, len(data)), data)[0]

    def read(self, sector, length):
        status, data = self.call(blocks_cdb(0x28, sector, length), reads=length)
        assert status == GOOD, data
        return data

    def reserve_out(self, action, kind, key, other_key=0):
        return self.call(*reserve_out_command(action, kind, key, other_key))[0]

    def full_status(self):
        return self.call(struct.pack(">BB5xH", 0x5E, 3, 4096), reads=4096)

    def ping(self):
        return self.wait(self.send(0x40, 0x80, b"ping", length=0xFFFFFFFF))[1]


def blocks_cdb(opcode, sector, length):
    return struct.pack(">BxIxH", opcode, sector, length // SECTOR)


def reserve_out_command(action, kind, key, other_key=0):
    return struct.pack(">BBB2xIx", 0x5F, action, kind, 24), struct.pack(">QQ8x", key, other_key)
