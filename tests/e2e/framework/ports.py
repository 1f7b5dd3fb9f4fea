"""Reserves blocks of ports, by the same rule as common/test-support/src/ports.rs."""

import socket
from contextlib import contextmanager

BLOCK = 200
BASES = range(20_000, 31_000, BLOCK)
# No daemon uses this port of a block. Listening on it reserves the others.
LOCK_OFFSET = 99


def listen(port):
    try:
        return socket.create_server(("127.0.0.1", port))
    except OSError:
        return None


def is_free(port):
    listener = listen(port)
    if listener:
        listener.close()
    return listener is not None


@contextmanager
def reserve():
    for base in BASES:
        lock = listen(base + LOCK_OFFSET)
        if not lock:
            continue
        with lock:
            if all(is_free(base + offset) for offset in range(BLOCK) if offset != LOCK_OFFSET):
                yield base
                return
    raise RuntimeError("no ports are free")
