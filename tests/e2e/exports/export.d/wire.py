"""The NBD protocol by hand, for what libnbd would not send."""

import socket
import struct

READ, WRITE, BLOCK_STATUS, RESIZE = 0, 1, 7, 8
CLIENT_FLAGS = struct.pack(">I", 3)


def greeted(address):
    """Connects to a path, or to a host and port."""
    peer = socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)
    peer.settimeout(60)
    peer.connect(address)
    stream = peer.makefile("rwb")
    assert stream.read(18) == b"NBDMAGICIHAVEOPT\0\3"
    return send(stream, CLIENT_FLAGS)


def send(stream, data):
    stream.write(data)
    stream.flush()
    return stream


def counted(data):
    return struct.pack(">I", len(data)) + data


def option_bytes(number, data=b""):
    return b"IHAVEOPT" + struct.pack(">I", number) + counted(data)


def option(stream, number, data=b""):
    return send(stream, option_bytes(number, data))


def reply(stream):
    kind, length = struct.unpack(">12xII", stream.read(20))
    stream.read(length)
    return kind


def opened(address, name):
    """A connection with simple replies, and its export's size and flags."""
    stream = option(greeted(address), 1, name)
    return stream, *struct.unpack(">QH", stream.read(10))


def request(command, offset, length, flags=0):
    return struct.pack(">IHHQQI", 0x25609513, flags, command, 0, offset, length)


def error_of(stream, data):
    return struct.unpack(">4xI8x", send(stream, data).read(16))[0]
