"""borrow.py DEVICE URI: the target of a migration always reads what the source has just written."""

import os
import sys
import time

import nbd

OFFSET = 20 << 20
source, target = os.open(sys.argv[1], os.O_WRONLY | os.O_SYNC), nbd.NBD()
target.connect_uri(sys.argv[2])
longest = 0
for _ in range(10):
    data, begun = os.urandom(4096), time.monotonic()
    os.pwrite(source, data, OFFSET)
    if target.pread(len(data), OFFSET) != data:
        sys.exit("the target has read stale data")
    longest = max(longest, time.monotonic() - begun)
print(f"    a write on the source and a read on the target took at most {longest * 1000:.0f} ms")
