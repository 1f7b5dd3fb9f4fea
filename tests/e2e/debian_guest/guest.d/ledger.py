"""Runs in the guest: a load whose acknowledged writes can be checked after a crash.

ledger.py write PATH PROGRESS    writes numbered blocks, and keeps the count of the acknowledged ones in PROGRESS
ledger.py check PATH COUNT       fails unless the first COUNT writes, or later ones in their places, are there

A writer continues the count that PROGRESS holds, and checks each block before it replaces it.
"""

import hashlib
import mmap
import os
import sys
from pathlib import Path

BLOCK = 4096
SLOTS = 64


def content(number):
    head = number.to_bytes(8, "little")
    return head + hashlib.shake_128(head).digest(BLOCK - len(head))


def check(disk, buffer, number):
    assert os.preadv(disk, [buffer], number % SLOTS * BLOCK) == BLOCK
    found = int.from_bytes(buffer[:8], "little")
    assert found >= number and found % SLOTS == number % SLOTS, f"write {number} is lost: found {found}"
    assert buffer[:] == content(found), f"write {found} is damaged"


def write(disk, buffer, progress):
    number = int(progress.read_text()) if progress.exists() else 0
    while True:
        if number >= SLOTS:
            check(disk, buffer, number - SLOTS)
        buffer[:] = content(number)
        assert os.pwrite(disk, buffer, number % SLOTS * BLOCK) == BLOCK
        number += 1
        progress.with_suffix(".new").write_text(str(number))
        progress.with_suffix(".new").replace(progress)


def main(mode, path, argument):
    # Direct I/O needs an aligned buffer.
    disk, buffer = os.open(path, os.O_RDWR | os.O_DIRECT | os.O_DSYNC), mmap.mmap(-1, BLOCK)
    if mode == "write":
        write(disk, buffer, Path(argument))
    count = int(argument)
    assert count >= SLOTS
    for number in range(count - SLOTS, count):
        check(disk, buffer, number)


if __name__ == "__main__":
    main(*sys.argv[1:])
