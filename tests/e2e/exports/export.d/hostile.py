"""hostile.py SOCKET PID SESSIONS: attacks the export `prey`. The server must keep serving, and keep nothing of it."""

import contextlib
import os
import random
import socket
import sys
import time

from wire import CLIENT_FLAGS, READ, WRITE, counted, error_of, opened, option_bytes, request, send

SOCKET, PID, SESSIONS = sys.argv[1:]
MIB = 1 << 20
OFFSETS = [0, 0, 0, 1, 512, 4096, 64 * MIB - 512, 64 * MIB, 2**32, 2**63, 2**64 - 4096, 2**64 - 1]
LENGTHS = [0, 1, 511, 512, 4096, 4096, 300 << 10, 2**31, 2**32 - 512, 2**32 - 1]


def descriptors():
    return len(os.listdir(f"/proc/{PID}/fd"))


def memory():
    return int(open(f"/proc/{PID}/statm").read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def is_served(stream):
    data = random.randbytes(4096)
    assert error_of(stream, request(WRITE, 0, len(data)) + data) == error_of(stream, request(READ, 0, len(data))) == 0
    assert stream.read(len(data)) == data


def session():
    """A handshake, and requests with numbers from the edges. Some bytes may be changed, and the end may be missing."""
    name = counted(b"prey")
    options = [(3, b""), (8, b""), (6, name + bytes(2)), (10, name + b"\0\0\0\1" + counted(b"base:allocation"))]
    parts = [option_bytes(*option) for option in options if random.random() < 0.7]
    parts.append(random.choice([option_bytes(1, b"prey"), option_bytes(7, name + bytes(2))]))
    for _ in range(30):
        command, length = random.choice([0, 1, 3, 4, 5, 6, 7, 8, 65535]), random.choice(LENGTHS)
        parts.append(request(command, random.choice(OFFSETS), length, random.choice([0, 1 << random.randrange(6)])))
        parts.append(b"x" * length if command == WRITE and length <= 4096 else b"")
    parts = [bytearray(part) for part in parts if part]
    for part in random.sample(parts, random.randrange(4)):
        part[random.randrange(len(part))] ^= 1 << random.randrange(8)
    data = CLIENT_FLAGS + b"".join(parts)
    return data[: random.randrange(2 * len(data))]


def attack():
    with socket.socket(socket.AF_UNIX) as peer:
        peer.settimeout(60)
        peer.connect(SOCKET)
        with contextlib.suppress(ConnectionError):
            peer.sendall(session())
            peer.shutdown(socket.SHUT_WR)
            while peer.recv(MIB) and random.random() < 0.98:
                pass


def greedy_clients_stall_only_themselves(neighbour):
    """They ask for 8 GiB and read nothing, or never finish a write."""
    before = memory()
    demands = [request(READ, 0, 32 * MIB) * 256, request(READ, 0, 4 * MIB) * 2048, request(WRITE, 0, 32 * MIB)]
    greedy = [send(opened(SOCKET, b"prey")[0], demand) for demand in demands]
    for _ in range(20):
        is_served(neighbour)
    assert memory() - before < (len(greedy) + 1) * 32 * MIB


def a_burst_leaves_no_memory_behind(before):
    """The buffers of the last replies are kept for reuse, and lie above all others in the heap."""
    streams = [opened(SOCKET, b"prey")[0] for _ in range(8)]
    for stream in streams:
        assert error_of(stream, request(READ, 0, 65536) * 256) == 0
    for stream in streams:
        rest = 256 * (65536 + 16) - 16
        assert len(stream.read(rest)) == rest
    deadline = time.time() + 60
    while memory() - before > 64 * MIB:
        assert time.time() < deadline, f"the server has kept {(memory() - before) // MIB} MiB"
        time.sleep(0.1)


def main():
    random.seed(int(os.environ.get("SEED", 1)))
    neighbour, bystander = opened(SOCKET, b"prey")[0], opened(SOCKET, b"disk")[0]
    before, idle_memory = descriptors(), memory()
    greedy_clients_stall_only_themselves(neighbour)
    for _ in range(int(SESSIONS)):
        attack()
        is_served(bystander)
    deadline = time.time() + 60
    # A few connections to the meta servers stay open.
    while descriptors() > before + 8:
        assert time.time() < deadline, "the server has kept connections"
        time.sleep(0.1)
    a_burst_leaves_no_memory_behind(idle_memory)
    is_served(opened(SOCKET, b"prey")[0])
    print(f"    {SESSIONS} hostile sessions; the server uses {memory() // MIB} MiB")


main()
