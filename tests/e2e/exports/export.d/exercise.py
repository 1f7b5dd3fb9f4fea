"""exercise.py DEVICE|URI DIRECTORY: random requests, in the manner of fsx, checked against a model in memory.

It touches DIRECTORY/progress as it goes, and ends when DIRECTORY/stop exists. DIRECTORY/restarts has the times at which
the daemon was killed and was ready again. $PAUSE has the seconds between requests.
"""

import fcntl
import mmap
import os
import random
import struct
import sys
import time

SECTOR = 512
AREA = 4 << 20
BLKDISCARD, BLKZEROOUT = 0x1277, 0x127F


class Device:
    """A block device with the methods of a libnbd handle."""

    def __init__(self, path):
        self.fd = os.open(path, os.O_RDWR | os.O_DIRECT)
        self.aligned = memoryview(mmap.mmap(-1, AREA))

    def pread(self, length, offset):
        return bytes(self.aligned[: os.preadv(self.fd, [self.aligned[:length]], offset)])

    def pwrite(self, data, offset, fua):
        self.aligned[: len(data)] = data
        assert os.pwritev(self.fd, [self.aligned[: len(data)]], offset, os.RWF_DSYNC * fua) == len(data)

    def zero(self, length, offset):
        fcntl.ioctl(self.fd, BLKZEROOUT, struct.pack("QQ", offset, length))

    def trim(self, length, offset):
        fcntl.ioctl(self.fd, BLKDISCARD, struct.pack("QQ", offset, length))

    def flush(self):
        os.fsync(self.fd)


def connect(target):
    if target.startswith("/"):
        return Device(target)
    import nbd

    handle = nbd.NBD()
    handle.set_uri_allow_local_file(True)
    handle.connect_uri(target)
    return handle


def request(disk, model):
    kind = random.choice(["read"] * 4 + ["write"] * 3 + ["zero", "trim", "flush"])
    # Only whole blocks are sure to be discarded.
    unit = 4096 if kind == "trim" else SECTOR
    length = random.randint(1, random.choice([8 << 10, 64 << 10, 600 << 10]) // unit) * unit
    offset = random.randrange(0, AREA - length + 1, unit)
    part = slice(offset, offset + length)
    if kind == "read":
        assert disk.pread(length, offset) == model[part], f"{length} bytes at {offset} are wrong"
    elif kind == "write":
        model[part] = data = random.randbytes(length)
        disk.pwrite(data, offset, random.getrandbits(1))
    elif kind == "flush":
        disk.flush()
    else:
        getattr(disk, kind)(length, offset)
        model[part] = bytes(length)


def report_stalls(spans, restarts):
    """Tells the requests that met a restart from the others, which are slow too on emulated processors."""
    met, others = [0], [0]
    for start, end in spans:
        down = sum(max(0, min(end, ready) - max(start, killed)) for killed, ready in restarts)
        (met if down else others).append(end - start - down)
    longest = max(end - start for start, end in spans)
    print(f"    longest stall: {longest:.2f} s; without the time of the restart: {max(met):.2f} s")
    print(f"    longest request that met no restart: {max(others):.2f} s")


def main(target, directory):
    random.seed(1)
    disk, model, spans = connect(target), bytearray(AREA), []
    disk.zero(AREA, 0)
    while not os.path.exists(f"{directory}/stop"):
        for _ in range(10):
            begun = time.time()
            request(disk, model)
            spans.append((begun, time.time()))
            time.sleep(float(os.environ.get("PAUSE", 0)))
        open(f"{directory}/progress", "w").close()
    assert disk.pread(AREA, 0) == model, "the final content is wrong"
    restarts = [[int(ms) / 1000 for ms in line.split()] for line in open(f"{directory}/restarts")]
    print(f"    model: {len(spans)} requests and {len(restarts)} kills without an error")
    report_stalls(spans, restarts)


main(*sys.argv[1:])
