"""count_structures.py DISK...: prints as JSON how often rare structures of the disk format occur in these files.

`make-fixtures` uses it to prove that a fixture has them. docs/internals/disk-format.md describes the layouts.
"""

import json
import os
import struct
import sys
from collections import Counter
from collections.abc import Iterator

BLOCK = 4096
HAS_GROWN = 2
MOVED_BLOCKS = 3
RELOCATE = 18
ENTRIES = 3
# Locations from this one on have no data.
LOST = 2**32 - 3


def blocks(disk: int) -> Iterator[tuple[int, bytes]]:
    """Skips the holes."""
    offset = 0
    while True:
        try:
            start = os.lseek(disk, offset, os.SEEK_DATA)
        except OSError:
            return
        offset = os.lseek(disk, start, os.SEEK_HOLE)
        yield from ((at, os.pread(disk, BLOCK, at)) for at in range(start, offset, BLOCK))


def relocations(batch: bytes) -> int:
    """Compaction's batches are small, so the first block is enough."""
    (records,), at, found = struct.unpack_from("<I", batch, 48), 64, 0
    while records > 0 and at + 8 <= len(batch):
        kind, length = struct.unpack_from("<B3xI", batch, at)
        records, at, found = records - 1, at + 8 + length, found + (kind == RELOCATE)
    return found


def page_changes(entries: bytes) -> int:
    at, found = 0, 0
    while at < len(entries):
        (length,) = struct.unpack_from("<I", entries, at + 52)
        at += 56
        end = at + length
        while at < end:
            count, location = struct.unpack_from("<2xHI", entries, at)
            at += 20
            if count == 0:
                (changes,) = struct.unpack_from("<H", entries, at + 18)
                at, found = at + 36 + 21 * changes, found + changes
            elif location < LOST:
                at += 4 * count
    return found


def count(disk: int) -> Counter[str]:
    """The disk must have one shard."""
    found: Counter[str] = Counter()
    checkpoint_of_root: dict[int, int] = {}
    changes_of_checkpoint: Counter[int] = Counter()
    for at, block in blocks(disk):
        if at == 0:
            found["grown_disks"] += bool(block[78] & HAS_GROWN)
        elif block.startswith(b"LEVEEROT"):
            sequence, checkpoint = struct.unpack_from("<QQ", block, 24)
            checkpoint_of_root[sequence] = checkpoint
        elif block.startswith(b"LEVEESEG"):
            found["segments_of_moved_blocks"] += block[42] == MOVED_BLOCKS
        elif block.startswith(b"LVBA"):
            found["relocations"] += relocations(block)
        elif block.startswith(b"LVCP") and block[6] == ENTRIES:
            checkpoint, length = struct.unpack_from("<Q4xI", block, 24)
            changes_of_checkpoint[checkpoint] += page_changes(os.pread(disk, length, at + 44))
    found["changes_beside_pages"] = changes_of_checkpoint[checkpoint_of_root[max(checkpoint_of_root)]]
    return found


if __name__ == "__main__":
    print(json.dumps(sum((count(os.open(path, os.O_RDONLY)) for path in sys.argv[1:]), Counter[str]())))
