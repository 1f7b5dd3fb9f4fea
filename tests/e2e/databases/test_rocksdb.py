"""RocksDB on a mounted volume: failover by fencing, and a split by cloning. See docs/integrations/tables.md."""

import itertools
import os
import random
import re
import signal
import statistics
import subprocess
import time
from pathlib import Path

import pytest
from databases.host import hosts, rounds
from framework.wait import TIMEOUT_S, wait_until

NODES = ("node-1", "node-2", "node-3")
VOLUME, CLONE = "part-1", "part-2"
INITIAL_KEYS = 32768
MIB = 1 << 20


class Writer:
    """Claims the volume for a host, and returns after the first acknowledged write."""

    def __init__(self, host, program, initial_keys=0):
        self.host, self.program = host, program
        host.levee("volume", "attach", VOLUME, "--node", host.node)
        self.database = host.mount(VOLUME) / "db"
        if initial_keys:
            host.run(program, self.database, "fill", initial_keys)
        self.process = host.start("writer", program, self.database, "write")
        wait_until("RocksDB writes", lambda: self.is_running() and self.acknowledged())

    def is_running(self):
        assert self.process.poll() is None, self.host.log("writer")[-1000:]
        return True

    def acknowledged(self):
        """The end of the range of acknowledged keys."""
        keys = re.findall(r"^acknowledged (\d+)\n", self.host.log("writer"), re.MULTILINE)
        return int(keys[-1]) + 1 if keys else 0

    def check_follows(self, former):
        found = key_range(self.host.log("writer"))
        # The write in flight may have arrived without an acknowledgement.
        assert found in (range(former.acknowledged()), range(former.acknowledged() + 1)), former.acknowledged()


def key_range(output):
    return range(*map(int, re.search(r"found (\d+) (\d+)", output).groups()))


def prepare_fault(writer):
    """Restores all copies, lets the writer run for a random time, and returns the process id of its node's daemon."""
    cluster = writer.host.cluster
    cluster.levee("up", "--detach")
    wait_until("all copies are up to date", lambda: writer.is_running() and cluster.is_healthy(VOLUME))
    time.sleep(random.uniform(0.1, 1))
    assert writer.is_running()
    return cluster.pid(writer.host.node)


def kill_host(writer, successor):
    daemon = prepare_fault(writer)
    begun = time.monotonic()
    os.kill(daemon, signal.SIGKILL)
    writer.host.crash()
    following = Writer(successor, writer.program)
    seconds = time.monotonic() - begun
    following.check_follows(writer)
    print(f"{writer.host.node} killed after {writer.acknowledged()} keys; writes resume {seconds:.1f} s later")
    return following, seconds


def freeze_daemon(writer, successor):
    """The former writer survives with its mount, so only the fence stops it."""
    daemon = prepare_fault(writer)
    os.kill(daemon, signal.SIGSTOP)
    following = Writer(successor, writer.program)
    os.kill(daemon, signal.SIGCONT)
    # After an I/O error, RocksDB returns it or fails an assertion.
    writer.process.wait(TIMEOUT_S)
    following.check_follows(writer)
    writer.host.crash()
    print(f"{writer.host.node} frozen after {writer.acknowledged()} keys; its writer is fenced:")
    print(writer.host.log("writer").splitlines()[-1])
    return following


def split(writer, other):
    levee, program = writer.host.cluster.levee, writer.program

    def usage(volume):
        return wait_until("the usage is known", lambda: levee("volume", "show", "--measure", volume)["usage"])

    assert writer.is_running()
    writer.process.kill()
    writer.process.wait(TIMEOUT_S)
    end = writer.acknowledged()
    middle = end // 2
    levee("snapshot", "create", f"{VOLUME}@split")
    levee("volume", "create", CLONE, "--from", f"{VOLUME}@split")
    cloned = usage(CLONE)
    assert cloned["stored"] == 0
    # Both drop the key that may have been in flight.
    lower = (writer.host, writer.database, range(middle), [(middle, end + 1)])
    upper = (other, other.mount(CLONE) / "db", range(middle, end), [(0, middle), (end, end + 1)])
    for host, database, kept, deleted in lower, upper:
        for keys in deleted:
            host.run(program, database, "delete", *keys)
        assert key_range(host.run(program, database, "check")) == kept
        host.levee("unmount", database.parent)
    stored = usage(CLONE)["stored"]
    print(f"split of {end} keys in {cloned['written'] / MIB:.1f} MiB: the clone stores 0 bytes at first, ", end="")
    print(f"and {stored / MIB:.1f} MiB after deleting the other half")


@pytest.mark.root
@pytest.mark.devices
def test_rocksdb(cluster):
    with hosts() as boot:
        started = cluster("--nodes", str(len(NODES)), "--disk-size", "4G")
        program = started.directory / "partition"
        subprocess.run(["cc", "-O2", "-o", program, Path(__file__).with_name("partition.c"), "-lrocksdb"], check=True)
        started.levee("volume", "create", VOLUME, "--size", "1G")
        fresh_hosts = (boot(started, node) for node in itertools.cycle(NODES))
        writer, times = Writer(next(fresh_hosts), program, INITIAL_KEYS), []
        for _ in range(rounds(2)):
            writer, seconds = kill_host(writer, next(fresh_hosts))
            times.append(seconds)
        median = statistics.median(times)
        print(f"{len(times)} kills: writes resume after {median:.1f} s (median), at most {max(times):.1f} s")
        writer = freeze_daemon(writer, next(fresh_hosts))
        split(writer, next(fresh_hosts))
