"""protocol.py SOCKET PORT TLS_URI LEVEE...: what the NBD servers of scripts/nbd-test tell good and bad clients."""

import socket
import struct
import subprocess
import sys
import time

import nbd

SOCKET, PORT, TLS_URI, *LEVEE = sys.argv[1:]
BLOCK, SIZE = 4096, 8 << 30
DATA = b"x" * BLOCK
ERROR = 1 << 31


def levee(command):
    subprocess.run(LEVEE + command.split(), check=True, stdout=subprocess.DEVNULL)


def connect(name, context="base:allocation", structured=True):
    handle = nbd.NBD()
    handle.set_strict_mode(0)
    handle.set_uri_allow_local_file(True)
    handle.set_request_structured_replies(structured)
    handle.add_meta_context(context)
    handle.connect_uri(name if name == TLS_URI else f"nbd+unix:///{name}?socket={SOCKET}")
    return handle


def fails(errno, call, *args):
    try:
        call(*args)
    except nbd.Error as error:
        assert errno in (None, error.errno), error
    else:
        raise AssertionError(f"{call.__name__} has succeeded")


def status(handle, length, offset, flags=0):
    found = []
    handle.block_status(length, offset, lambda _context, _offset, extents, _error: found.extend(extents), flags)
    return found


def greeted(tcp=False):
    peer = socket.socket(socket.AF_INET if tcp else socket.AF_UNIX)
    peer.settimeout(60)
    peer.connect(("127.0.0.1", int(PORT)) if tcp else SOCKET)
    stream = peer.makefile("rwb")
    assert stream.read(18) == b"NBDMAGICIHAVEOPT\0\3"
    return send(stream, struct.pack(">I", 3))


def send(stream, data):
    stream.write(data)
    stream.flush()
    return stream


def option(stream, number, data=b""):
    return send(stream, b"IHAVEOPT" + struct.pack(">II", number, len(data)) + data)


def reply(stream):
    kind, length = struct.unpack(">12xII", stream.read(20))
    stream.read(length)
    return kind


def connections_see_each_others_writes():
    one, other = connect("wide"), connect("wide", structured=False)
    assert one.can_multi_conn() and one.can_fua()
    assert status(one, BLOCK, SIZE - BLOCK) == [BLOCK, nbd.STATE_HOLE | nbd.STATE_ZERO]
    other.pwrite(DATA, SIZE - BLOCK)
    assert status(one, BLOCK, SIZE - BLOCK) == [BLOCK, 0]
    assert one.pread(32 << 20, SIZE - (32 << 20)).lstrip(b"\0") == other.pread(BLOCK, SIZE - BLOCK) == DATA
    one.zero(200 << 20, SIZE - (200 << 20))
    assert other.pread(BLOCK, SIZE - BLOCK) == bytes(BLOCK)


def bad_requests_fail_alone():
    for structured in (True, False):
        handle = connect("wide", structured=structured)
        for length, offset in [(BLOCK, SIZE), (BLOCK, 2**64 - 512), (1, 0), (512, 1), (33 << 20, 0)]:
            fails("EINVAL", handle.pread, length, offset)
        fails("ENOSPC", handle.pwrite, DATA, SIZE)
        fails("EINVAL", handle.cache, BLOCK, 0)
        handle.flush()
    for name in ["", "missing", "wide@missing", "wide%3Fproject=shop", "..%2Fnodes"]:
        fails("ENOENT", connect, name)


def bad_framing_is_refused():
    stream = greeted()
    for number in (3, 5, 6, 7, 8, 9, 10):
        for data in (b"\xff" * 9, b"\0\0\0\4wide\xff\xff\xff\xff"):
            assert reply(option(stream, number, data)) == ERROR + 3
    assert reply(option(stream, 999)) == ERROR + 1
    assert option(stream, 1, b"wide").read(10)[:8] == struct.pack(">Q", SIZE)
    assert send(stream, struct.pack(">IHHQQI", 0x25609513, 0, 1, 0, 0, 2**32 - 512)).read() == b""
    assert send(greeted(), b"IHAVEOPT" + b"\xff" * 8).read() == b""


def growth_is_seen():
    old, deadline = connect("wide"), time.time() + 60
    levee("volume resize wide --size 9G")
    while connect("wide").get_size() == SIZE:
        assert time.time() < deadline
        time.sleep(0.1)
    assert old.pread(BLOCK, SIZE) == bytes(BLOCK)


def bitmaps_show_changes():
    volume = connect("wide")
    volume.pwrite(DATA * 4, 0)
    levee("snapshot create wide@a")
    volume.pwrite(DATA, BLOCK)
    levee("snapshot create wide@b")
    volume.trim(BLOCK, 2 * BLOCK)
    snapshot = connect("wide@b", "qemu:dirty-bitmap:a")
    assert status(snapshot, 4 * BLOCK, 0) == [BLOCK, 0, BLOCK, 1, 2 * BLOCK, 0]
    assert status(snapshot, 4 * BLOCK, BLOCK + 512, nbd.CMD_FLAG_REQ_ONE) == [BLOCK - 512, 1]
    assert status(connect("wide", "qemu:dirty-bitmap:a"), 4 * BLOCK, 0) == [BLOCK, 0, 2 * BLOCK, 1, BLOCK, 0]
    fails("EPERM", snapshot.pwrite, DATA, 0)


def strangers_get_nothing():
    """Returns one who stays silent."""
    stream = greeted(tcp=True)
    for number in (3, 6, 7, 8, 9, 10):
        assert reply(option(stream, number)) == ERROR + 5
    assert option(stream, 1, b"till").read() == b""
    flood = [greeted(tcp=True) for _ in range(300)]
    clients = [connect(TLS_URI) for _ in range(3)]
    fails(None, connect, TLS_URI)
    fails("EPERM", clients[0].trim, BLOCK, 0)
    return flood[-1]


silent = strangers_get_nothing()
levee("volume create wide --size 8G")
connections_see_each_others_writes()
bad_requests_fail_alone()
bad_framing_is_refused()
growth_is_seen()
bitmaps_show_changes()
assert silent.read() == b""
