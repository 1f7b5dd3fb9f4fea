"""A random walk through replication, iSCSI, packs and backups on two clusters, against a plain model.

ROUNDS sets the number of steps, and SEED repeats a walk.
"""

import os
import random
from collections import Counter
from contextlib import ExitStack, contextmanager

import pytest
from framework import commands, nbd, targets
from framework.sites import joined
from framework.wait import wait_until

BLOCK, MIB = 4096, 1 << 20
GROUP = "db"
VOLUMES = ["plain", "secret"]
MAX_SIZE = 12 * MIB
MAX_SNAPSHOTS = 4
INITIATOR = "iqn.2026-01.test:walker"


class Walk:
    """`data` is what guests read at the primary. `snapshots` has those of each site, by name."""

    def __init__(self, sites, sockets, portals, rng):
        self.sites, self.sockets, self.portals, self.rng = sites, sockets, portals, rng
        self.at, self.names = 0, 0
        self.data = {name: bytearray() for name in VOLUMES}
        self.snapshots = [{}, {}]
        self.repository = ["--repository", str(sites[0].cluster.directory / "repository")]
        self.repository += ["--key-file", str(sites[0].cluster.directory / "backup.key")]
        self.levee("backup", "init", *self.repository[1:])
        for site in sites:
            site.levee("key", "create", "default")
        for name in VOLUMES:
            self.levee("volume", "create", name, "--size", "6M", *(["--encrypt"] if name == "secret" else []))
            self.data[name][:] = rng.randbytes(6 * MIB)
            with self.disk(name) as disk:
                disk.write(0, self.data[name])
        self.levee("volume", "set", "plain", "--serial", "root")
        self.identities = {name: self.identity(name) for name in VOLUMES}
        self.levee("replication", "create", GROUP, *VOLUMES, "--peer", sites[1].address, "--interval", "5s")
        self.sync()

    def levee(self, *arguments):
        return self.sites[self.at].levee(*arguments)

    def standby(self, *arguments):
        return self.sites[1 - self.at].levee(*arguments)

    def identity(self, name):
        return self.levee("volume", "show", name)["identity"]

    def new_name(self, prefix):
        self.names += 1
        return f"{prefix}{self.names}"

    def until_detached(self, name, site):
        def is_detached():
            attachment = self.sites[site].levee("volume", "show", name)["attachment"]
            return not attachment or attachment["repair"]

        wait_until(f"{name} is detached", is_detached, interval_s=0.02)

    @contextmanager
    def disk(self, name, site=None):
        site = self.at if site is None else site
        with nbd.connected(self.sockets[site], name) as disk:
            yield disk
        self.until_detached(name, site)

    def check(self, name, expected, site=None):
        with self.disk(name, site) as disk:
            found = disk.read_all()
        assert len(found) == len(expected), f"{name} has the wrong size"
        wrong = [at for at in range(0, len(found), BLOCK) if found[at : at + BLOCK] != expected[at : at + BLOCK]]
        assert not wrong, f"{name} differs at {wrong[:10]}"

    def any_range(self, name):
        blocks = len(self.data[name]) // BLOCK
        first = self.rng.randrange(blocks)
        return first * BLOCK, min(self.rng.choice([1, 3, 40, 300]), blocks - first) * BLOCK

    def any_snapshot(self):
        return self.rng.choice(sorted(self.snapshots[self.at]))

    def sync(self):
        return self.levee("replication", "sync", GROUP, "--timeout", "120s")

    def delete_unshipped(self, site):
        for found in self.sites[site].levee("snapshot", "list"):
            if found["name"].startswith("unshipped"):
                self.sites[site].levee("snapshot", "delete", f"{found['volume']}@{found['name']}")

    def write(self, name):
        with self.disk(name) as disk:
            for _ in range(self.rng.randint(1, 12)):
                at, length = self.any_range(name)
                if self.rng.random() < 0.25:
                    self.data[name][at : at + length] = bytes(length)
                    disk.discard(at, length)
                else:
                    self.data[name][at : at + length] = self.rng.randbytes(length)
                    disk.write(at, self.data[name][at : at + length])

    def read(self, name):
        self.check(name, self.data[name])

    def use_iscsi(self, name):
        login, portal = self.levee("volume", "allow", name, INITIATOR), self.rng.choice(self.portals[self.at])
        options = f"driver=iscsi,transport=tcp,portal={portal},target={login['target']},lun=0"
        options += f",initiator-name={INITIATOR},user=u,password={login['secret']}"
        (at, length), byte = self.any_range(name), self.rng.randrange(256)
        commands.succeed("qemu-io", "--image-opts", "-c", f"write -P {byte} {at} {length}", options)
        self.data[name][at : at + length] = bytes([byte]) * length
        self.levee("volume", "disallow", name, "--all")
        self.until_detached(name, self.at)

    def snapshot(self, name):
        known = self.snapshots[self.at]
        if len(known) >= MAX_SNAPSHOTS:
            deleted = self.any_snapshot()
            self.check(deleted, known.pop(deleted))
            self.levee("snapshot", "delete", deleted)
        taken = f"{name}@{self.new_name('s')}"
        self.levee("snapshot", "create", taken)
        known[taken] = bytes(self.data[name])
        return taken

    def roll_back(self, name):
        known = self.snapshots[self.at]
        # A replicated volume cannot shrink.
        fitting = [it for it in sorted(known) if it.startswith(name) and len(known[it]) == len(self.data[name])]
        if fitting:
            chosen = self.rng.choice(fitting)
            self.levee("snapshot", "rollback", chosen)
            self.data[name][:] = known[chosen]

    def clone(self, name):
        origin, clone = self.any_snapshot() if self.snapshots[self.at] else self.snapshot(name), self.new_name("c")
        self.levee("volume", "create", clone, "--from", origin)
        assert self.identity(clone) not in self.identities.values()
        self.check(clone, self.snapshots[self.at][origin])
        self.levee("volume", "delete", clone, "--purge")

    def grow(self, name):
        if len(self.data[name]) < MAX_SIZE:
            self.data[name] += bytes(self.rng.randint(1, 32) * BLOCK)
            self.levee("volume", "resize", name, "--size", str(len(self.data[name])))

    def pack(self, name):
        site = self.rng.choice(self.sites)
        site.levee("volume", "cold", name, "--code", "2+1", "--single-parity")
        # A cycle may write to a standby's chunk at each attempt.
        site.levee("volume", "pack", name, *(["--wait"] if site is self.sites[self.at] else []))

    def back_up(self, name):
        backup, restored = self.snapshot(name), self.new_name("r")
        self.levee("backup", "create", backup, *self.repository)
        self.levee("backup", "restore", backup, restored, *self.repository)
        assert self.identity(restored) != self.identities[name]
        self.check(restored, self.data[name])
        self.levee("volume", "delete", restored, "--purge")
        self.levee("backup", "delete", backup, *self.repository)

    def drill(self, _):
        self.sync()
        suffix = self.new_name("d")
        self.standby("replication", "test", GROUP, "--suffix", suffix)
        for name in VOLUMES:
            self.check(f"{name}-{suffix}", self.data[name], 1 - self.at)
            self.standby("volume", "delete", f"{name}-{suffix}", "--purge")

    def verify(self, _):
        assert self.levee("replication", "verify", GROUP)["verification"]["percent"] == 100

    def resync(self, name):
        before = self.sync()["sent_bytes"]
        self.levee("replication", "resync", GROUP, name)
        assert self.sync()["sent_bytes"] == before, "equal blocks were sent"

    def readd(self, name):
        """The other volume stays protected, and an adoption sends only what was written meanwhile."""
        self.sync()
        self.levee("replication", "remove", GROUP, name)
        before = self.sync()["sent_bytes"]
        with self.disk(name) as disk:
            self.data[name][:BLOCK] = self.rng.randbytes(BLOCK)
            disk.write(0, self.data[name][:BLOCK])
        self.levee("replication", "add", GROUP, name)
        wait_until("the volume is reported", lambda: self.sites[self.at].group(GROUP)["status"] == "incomplete")
        self.standby("replication", "adopt", GROUP, name)
        assert self.sync()["sent_bytes"] - before == BLOCK
        self.delete_unshipped(1 - self.at)

    def take_over(self):
        self.at = 1 - self.at
        for name in VOLUMES:
            assert self.identity(name) == self.identities[name]
            self.read(name)

    def switch(self, _):
        self.levee("replication", "demote", GROUP)
        self.standby("replication", "promote", GROUP)
        self.take_over()
        self.sync()

    def force(self, name):
        """The former primary goes on alone, and then abandons what it has written and grown."""
        self.sync()
        kept = {other: bytearray(data) for other, data in self.data.items()}
        self.sites[self.at].kill_replicator()
        self.grow(name)
        self.write(name)
        self.standby("replication", "promote", GROUP, "--force")
        self.sites[self.at].start_replicator()
        unshipped = self.levee("replication", "rejoin", GROUP)["unshipped"]
        abandoned, self.data = self.data, kept
        self.take_over()
        self.sync()
        self.check(f"{name}@{unshipped}", abandoned[name], 1 - self.at)
        self.delete_unshipped(1 - self.at)


STEPS = Counter(write=14, read=3, snapshot=4, roll_back=2, clone=2, grow=1, pack=3, back_up=1, use_iscsi=1)
STEPS.update(drill=2, verify=1, resync=1, readd=1, switch=1, force=1)


def walk(cluster, reserve_ports, seed, choose_steps):
    print(f"SEED={seed}")
    rng, clusters = random.Random(seed), [cluster("--disk-size", "4G") for _ in range(2)]
    first_port = reserve_ports()
    portals = [[f"127.0.0.1:{first_port + 2 * site + number}" for number in range(2)] for site in range(2)]
    with ExitStack() as stack:
        sites = stack.enter_context(joined(clusters, [first_port + 4, first_port + 5], delay_s=0))
        sockets = [stack.enter_context(nbd.exporting(one)) for one in clusters]
        for one, own in zip(clusters, portals, strict=True):
            stack.enter_context(targets.running(one, own))
        state = Walk(sites, sockets, portals, rng)
        for number, step in enumerate([*choose_steps(rng), "drill"], 1):
            name = rng.choice(VOLUMES)
            print(f"{number}: {step} {name}", flush=True)
            getattr(state, step)(name)


@pytest.mark.fast
def test_features_once(cluster, reserve_ports):
    def each_after_a_write(rng):
        return [step for other in rng.sample(sorted(STEPS), len(STEPS)) for step in ("write", other)]

    walk(cluster, reserve_ports, 1, each_after_a_write)


@pytest.mark.slow
def test_features_walk(cluster, reserve_ports):
    seed, count = int(os.environ.get("SEED") or random.getrandbits(32)), int(os.environ.get("ROUNDS", "200"))
    walk(cluster, reserve_ports, seed, lambda rng: rng.choices(list(STEPS), list(STEPS.values()), k=count))
