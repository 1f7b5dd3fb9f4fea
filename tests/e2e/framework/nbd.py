"""A client of `levee nbd` that waits for each reply."""

import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from framework.cluster import Cluster

REQUEST_MAGIC = 0x25609513
READ, WRITE, DISCONNECT, TRIM = 0, 1, 2, 4
MIB = 1 << 20


class Disk:
    def __init__(self, connection: socket.socket, name: str) -> None:
        self.connection = connection
        self.receive(18)
        # Fixed newstyle without padding, and NBD_OPT_EXPORT_NAME.
        connection.sendall(struct.pack(">I8sII", 3, b"IHAVEOPT", 1, len(name)) + name.encode())
        self.size: int = struct.unpack(">QH", self.receive(10))[0]

    def receive(self, length: int) -> bytes:
        data = bytearray()
        while len(data) < length:
            part = self.connection.recv(length - len(data))
            assert part, "the server has closed the connection"
            data += part
        return bytes(data)

    def send(self, command: int, offset: int, length: int, data: bytes = b"") -> None:
        self.connection.sendall(struct.pack(">IHHQQI", REQUEST_MAGIC, 0, command, 0, offset, length) + data)

    def request(self, command: int, offset: int, length: int, data: bytes = b"") -> bytes:
        self.send(command, offset, length, data)
        error = struct.unpack(">IIQ", self.receive(16))[1]
        assert error == 0, f"command {command} at {offset} has failed with {error}"
        return self.receive(length if command == READ else 0)

    def write(self, offset: int, data: bytes) -> None:
        for at in range(0, len(data), MIB):
            piece = data[at : at + MIB]
            self.request(WRITE, offset + at, len(piece), piece)

    def discard(self, offset: int, length: int) -> None:
        self.request(TRIM, offset, length)

    def read_all(self) -> bytes:
        return b"".join(self.request(READ, at, min(MIB, self.size - at)) for at in range(0, self.size, MIB))


@contextmanager
def exporting(cluster: Cluster) -> Iterator[Path]:
    """Yields the socket of a server for all volumes."""
    path = cluster.directory / "nbd"
    with cluster.serve("nbd", "--node", "node-1", "--socket", str(path)) as server:
        try:
            assert server.stdout and server.stdout.readline(), "the NBD server did not start"
            yield path
        finally:
            server.kill()


@contextmanager
def connected(path: Path, name: str) -> Iterator[Disk]:
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(str(path))
        disk = Disk(connection, name)
        yield disk
        disk.send(DISCONNECT, 0, 0)
        connection.recv(1)
