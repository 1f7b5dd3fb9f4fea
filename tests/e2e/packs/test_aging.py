"""Packs after many days of scattered overwrites, with a snapshot on each and the last seven kept.

ROUNDS sets the number of days (30).
"""

import json
import os
import random
import time
import urllib.request

import pytest
from framework import nbd
from framework.wait import wait_until

BLOCK, MIB = 4096, 1 << 20
SIZE = 64 * MIB
KEPT = 7
# After the last days, the successors are in every state from new to due for a merge.
MEASURED_DAYS = 10


def disk_reads(cluster):
    opener, total = urllib.request.build_opener(urllib.request.ProxyHandler({})), 0.0
    for node in json.loads((cluster.directory / "cluster.json").read_text())["nodes"]:
        lines = opener.open(f"http://127.0.0.1:{node['admin_port']}/metrics").read().decode().splitlines()
        counters = [line for line in lines if line.startswith("levee_disk_operations_total") and "read" in line]
        total += sum(float(line.split()[-1]) for line in counters)
    return total


def settled(value):
    """The value, once it has not changed for longer than the policy's time and a report's delay."""
    last = value()
    while not time.sleep(3) and (now := value()) != last:
        last = now
    return last


def measure(cluster, disk, data):
    """Disk reads for each MiB of a scan, and bytes on disks for each byte."""
    before = settled(lambda: disk_reads(cluster))
    assert disk.read_all() == data
    reads = settled(lambda: disk_reads(cluster)) - before
    return reads / (SIZE / MIB), sum(found["used"] for found in cluster.levee("disk", "list")) / SIZE


@pytest.mark.slow
def test_packs_aging(cluster):
    days, rng = int(os.environ.get("ROUNDS", "30")), random.Random(1)
    six = cluster("--nodes", "6", "--disk-size", "2G", "--insecure")
    six.levee("volume", "create", "v", "--size", str(SIZE))
    data, aged = bytearray(rng.randbytes(SIZE)), []
    with nbd.exporting(six) as path, nbd.connected(path, "v") as disk:
        disk.write(0, data)
        six.levee("volume", "cold", "v", "--code", "4+2", "--after", "1s")
        wait_until("all is packed", lambda: six.levee("volume", "show", "v")["cold"]["data_bytes"] == SIZE)
        fresh = measure(six, disk, data)
        for day in range(days):
            six.levee("snapshot", "create", f"v@{day}")
            if day >= KEPT:
                six.levee("snapshot", "delete", f"v@{day - KEPT}")
            for at in rng.sample(range(0, SIZE, BLOCK), SIZE // BLOCK // 50):
                data[at : at + BLOCK] = rng.randbytes(BLOCK)
                disk.write(at, data[at : at + BLOCK])
            if day >= days - MEASURED_DAYS:
                aged.append(measure(six, disk, data))
    print("fresh, then on the last days:", [f"{reads:.0f} reads, {space:.2f}" for reads, space in [fresh, *aged]])
    assert max(reads for reads, _ in aged) <= 3 * fresh[0]
