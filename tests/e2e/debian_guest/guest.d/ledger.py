"""Runs in the guest: a load whose acknowledged writes can be checked after a crash.

ledger.py write PATH PROGRESS    writes numbered blocks, and keeps the count of the acknowledged ones in PROGRESS
ledger.py advance PROGRESS PID   waits until that writer has replaced every block once more, and fails if it ends
ledger.py check PATH COUNT       fails unless the first COUNT writes, or later ones in their places, are there

A writer continues the count that PROGRESS holds, and checks each block before it replaces it.
"""

import hashlib
import mmap
import os
import select
import sys
from pathlib import Path

BLOCK = 4096
SLOTS = 64


def content(number):
    head = number.to_bytes(8, "little")
    return head + hashlib.shake_128(head).digest(BLOCK - len(head))


def acknowledged(progress):
    return int(Path(progress).read_text()) if os.path.exists(progress) else 0


def open_disk(path):
    # Direct I/O needs an aligned buffer.
    return os.open(path, os.O_RDWR | os.O_DIRECT | os.O_DSYNC), mmap.mmap(-1, BLOCK)


def check_block(disk, buffer, number):
    assert os.preadv(disk, [buffer], number % SLOTS * BLOCK) == BLOCK
    found = int.from_bytes(buffer[:8], "little")
    assert found >= number and found % SLOTS == number % SLOTS, f"write {number} is lost: found {found}"
    assert buffer[:] == content(found), f"write {found} is damaged"


def write(path, progress):
    disk, buffer = open_disk(path)
    number, draft = acknowledged(progress), Path(f"{progress}.new")
    while True:
        if number >= SLOTS:
            check_block(disk, buffer, number - SLOTS)
        buffer[:] = content(number)
        assert os.pwrite(disk, buffer, number % SLOTS * BLOCK) == BLOCK
        number += 1
        draft.write_text(str(number))
        draft.replace(progress)


def advance(progress, pid):
    writer, enough = os.pidfd_open(int(pid)), acknowledged(progress) + SLOTS
    while not select.select([writer], [], [], 0.2)[0]:
        if acknowledged(progress) >= enough:
            return
    sys.exit("the writer has failed")


def check(path, count):
    disk, buffer = open_disk(path)
    assert int(count) >= SLOTS
    for number in range(int(count) - SLOTS, int(count)):
        check_block(disk, buffer, number)


if __name__ == "__main__":
    {"write": write, "advance": advance, "check": check}[sys.argv[1]](*sys.argv[2:])
