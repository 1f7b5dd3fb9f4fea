"""Two hosts and a witness: guests survive the loss of any one of the three, and never read a copy that is behind.

Each host runs a guest that verifies every read. So the loss of a host has one guest continue on its own copy, and the
other restart on a host whose copy it was not using. ROUNDS sets the number of faults.
"""

import itertools
import os
import shutil
import sys
import time
from pathlib import Path

import pytest
from framework import network
from framework.hosts import DATA_PORT, Cluster
from framework.paths import BIN, TARGET
from framework.wait import Pending, wait_until

sys.path.append(str(Path(__file__).with_name("walk.d")))
from guest import BLOCK, CHUNK, Guest, block_of, vhost

CHUNKS = 4
HOMES = {"vm1": "h1", "vm2": "h2"}
OTHER = {"h1": "h2", "h2": "h1"}
WITNESS = "h3"
FAULTS = (
    ("h1", "killed"),
    ("h2", "cut off"),
    (WITNESS, "killed"),
    ("h1", "cut off"),
    ("h2", "killed"),
    (WITNESS, "cut off"),
    ("h1", "cut off from the other's disk"),
)


class Machine:
    """A guest that can be restarted on another host, and what it expects of its volume."""

    def __init__(self, site, name):
        self.site, self.name, self.host, self.guest = site, name, None, None

    def start(self, host):
        """A former guest keeps running until the volume is attached, so only the fence stops its writes."""
        socket = self.site.levee("volume", "attach", self.name, "--node", host, "--timeout", "50s")["socket"]
        former, self.guest, self.host = self.stop(), Guest(socket, CHUNKS * CHUNK), host
        if former:
            self.guest.random = former.random
            self.guest.generations = self.read_back(socket, former)
        self.guest.start()

    def stop(self):
        if self.guest:
            self.guest.stopping.set()
            self.guest.join()
            self.guest.close()
            assert not self.guest.errors, self.guest.errors
        return self.guest

    def read_back(self, socket, former):
        """Checks every block that the former guest wrote. Only its unacknowledged write may be missing."""
        device, found = vhost.Device(socket), {}
        try:
            device.connect()
            for offset, generation in former.generations.items():
                allowed = {generation, generation - (offset == former.unacknowledged)}
                data = vhost.transfer(device, vhost.READ, offset, length=BLOCK, seconds=120)
                matches = [one for one in allowed if data == block_of(offset, one)]
                assert matches, f"{self.name} has {data[:16].hex()} at {offset}, instead of generation {generation}"
                found[offset] = matches[0]
        finally:
            device.close()
        return found

    def move(self, host):
        self.stop()
        self.site.levee("volume", "detach", self.name, "--force")
        self.start(host)

    def writes(self):
        """The number of acknowledged writes in each chunk."""
        assert not self.guest.errors, self.guest.errors
        generations = self.guest.generations.copy()
        return [sum(count for at, count in generations.items() if at // CHUNK == chunk) for chunk in range(CHUNKS)]

    def wait_for_writes(self):
        """The first write that completes may have been acknowledged earlier."""
        before = self.writes()
        self.site.wait(
            f"{self.name} writes to each chunk",
            lambda: all(now >= then + 2 for now, then in zip(self.writes(), before, strict=True)),
        )


class Site(Cluster):
    def __init__(self, directory):
        super().__init__(directory, BIN, network.Network(3), hosts=3, metas=3)
        self.machines = [Machine(self, name) for name in HOMES]

    def start(self):
        self.found(nodes=2)
        peers = ",".join(f"{number}={url}" for number, url in enumerate(self.urls(), 1))
        for host in self.hosts.values():
            host.make_meta(host.number, "--peers", peers, repair_after="1h").start()
        self.leader()
        for name in OTHER:
            self[name].format("disk")
            self[name].start_stored()
        self.wait("both nodes are up", lambda: self.node_states() == {"h1": "up", "h2": "up"})
        for machine in self.machines:
            self.levee("volume", "create", machine.name, "--size", CHUNKS * CHUNK, "--copies", 2)
            machine.start(HOMES[machine.name])
        self.wait_until_healthy()

    def attempt(self, *words):
        return self.run([self.bin / "levee", "--yes", *words], seconds=60, ok=False)

    def node_states(self):
        """Empty while there is no leader."""
        done = self.attempt("node", "list")
        return dict(line.split()[:2] for line in done.stdout.splitlines()[1:]) if done.returncode == 0 else {}

    def wait(self, what, condition):
        def check():
            assert not [daemon.name for daemon in self.daemons() if daemon.has_ended()]
            return condition()

        wait_until(what, check, interval_s=0.25)

    def wait_until_down(self, name):
        self.wait(f"{name} is down", lambda: self.node_states().get(name) == "down")

    def wait_until_healthy(self):
        def is_healthy():
            done = self.attempt("doctor")
            return done.returncode == 0 or Pending(done.stdout + done.stderr)

        self.wait("all is well", is_healthy)
        for machine in self.machines:
            machine.wait_for_writes()

    def boot(self, name):
        self[name].meta.start()
        if name != WITNESS:
            self[name].stored.start()

    def strike(self, name, fault):
        """Returns a function that ends the fault."""
        number = self[name].number
        if fault == "killed":
            self[name].kill()
            return lambda: self.boot(name)
        if fault == "cut off":
            self.network.unplug(number)
            return lambda: self.network.plug(number)
        cut = self.network.cut(number, self[OTHER[name]].number, DATA_PORT)
        return lambda: self.network.mend(cut)


def survive(site, name, fault):
    """Returns the seconds until both guests have written to all chunks, during the fault."""
    begun, end_fault = time.monotonic(), site.strike(name, fault)
    moved = [machine for machine in site.machines if machine.host == name and fault in ("killed", "cut off")]
    for machine in moved:
        site.wait_until_down(name)
        machine.start(OTHER[name])
    for machine in site.machines:
        machine.wait_for_writes()
    seconds = time.monotonic() - begun
    end_fault()
    site.wait_until_healthy()
    for machine in moved:
        machine.move(name)
        site.wait_until_healthy()
    return seconds


def check_copy_that_is_behind(site):
    machine = next(machine for machine in site.machines if machine.host == "h1")
    site["h2"].kill()
    machine.wait_for_writes()
    site["h1"].kill()
    site.boot("h2")
    site.wait("only h2 is up", lambda: site.node_states() == {"h1": "down", "h2": "up"})
    attached = site.attempt("volume", "attach", machine.name, "--node", "h2", "--timeout", "10s")
    assert attached.returncode != 0, "the volume was served from the copy that is behind"

    def all_chunks_wait():
        volume = site.levee("volume", "show", machine.name)
        is_on_h2 = volume["attachment"]["node_name"] == "h2"
        return (is_on_h2 and volume["redundancy"]["waiting_chunks"] == CHUNKS) or Pending(volume)

    site.wait("all chunks wait for h1", all_chunks_wait)
    site.boot("h1")
    machine.start("h2")
    site.wait_until_healthy()


@pytest.fixture
def site():
    """The logs stay, unless the test removes them."""
    if os.geteuid() != 0:
        pytest.skip("network namespaces need root")
    directory = TARGET / "two-hosts"
    network.remove_leftovers()
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    made = None
    try:
        made = Site(directory)
        yield made
    finally:
        for machine in made.machines if made else []:
            if machine.guest:
                machine.guest.close()
        network.remove_own()
        for entry in directory.glob("h?"):
            shutil.rmtree(entry)


@pytest.mark.root
@pytest.mark.slow
def test_two_hosts(site):
    site.start()
    rounds = int(os.environ.get("ROUNDS") or 3)
    for number, (name, fault) in enumerate(itertools.islice(itertools.cycle(FAULTS), rounds), 1):
        role = " (the leader)" if site.leader().name == name else ""
        seconds = survive(site, name, fault)
        print(f"{number:3} {name}{role} {fault}: both guests write after {seconds:.1f} s", flush=True)
    check_copy_that_is_behind(site)
    for machine in site.machines:
        machine.move(OTHER[machine.host])
        machine.stop()
        assert site.levee("volume", "verify", machine.name)["equal"]
    for daemon in site.daemons():
        daemon.kill()
    shutil.rmtree(site.folder)
