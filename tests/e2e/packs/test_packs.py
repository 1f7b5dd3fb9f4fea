"""Packs on seven daemons with the code 4+2: verified I/O while they change, and the loss of two daemons.

PACKS_MIB sets the size of the volume (64), for a longer run.
"""

import os
import random
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
from framework import commands
from framework.paths import BIN, TARGET
from framework.wait import wait_until

MIB = 1 << 20
SIZE = int(os.environ.get("PACKS_MIB", "64")) * MIB
# fio writes the start of the volume, which is striped over four chunks.
FIO_AREA = 4 * MIB
GATEWAY = "node-1"
NODES = [f"node-{number}" for number in range(1, 8)]
TIMEOUT_S = 180 + SIZE // MIB
run = partial(commands.run, timeout=TIMEOUT_S)
succeed = partial(commands.succeed, timeout=TIMEOUT_S)
wait = partial(wait_until, seconds=TIMEOUT_S, interval_s=0.3)


def fio_pass(number, *target):
    """Each pass has another pattern, so that a lost write cannot hide behind the pass before."""
    job = ["--name=verify", "--thread", "--rw=randwrite", "--bs=16k", f"--size={FIO_AREA}", "--verify=pattern"]
    job += [f'--verify_pattern=%o"pass {number}"', "--verify_fatal=1", "--verify_state_save=0", *target]
    deadline = time.monotonic() + TIMEOUT_S
    while (done := run("fio", *job)).returncode != 0:
        # New connections are refused while the gateway is down. Established ones must survive that.
        is_refused = "nbd_connect_uri" in done.stderr and "issued rwts" not in done.stdout
        assert is_refused and time.monotonic() < deadline, done.stdout + done.stderr
        time.sleep(0.3)


class Scene:
    """The volume `vm`, and a file `vm.raw` that gets the same writes."""

    def __init__(self, cluster, files):
        self.cluster, self.files = cluster, files
        self.random = random.Random(1)
        self.passes = 0
        self.reference("vm").touch()
        os.truncate(self.reference("vm"), SIZE)

    def levee(self, *arguments):
        """Retries while the meta servers elect a leader."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                return self.cluster.levee(*arguments)
            except AssertionError as error:
                if "choosing a leader" not in str(error) or time.monotonic() > deadline:
                    raise

    def reference(self, name):
        return self.files / f"{name}.raw"

    def uri(self, name):
        return f"nbd+unix:///{name}?socket={self.files / 'nbd.sock'}"

    @contextmanager
    def nbd_server(self):
        socket = self.files / "nbd.sock"
        command = [BIN / "levee", "--dir", self.cluster.directory, "nbd", "--socket", socket, "--node", GATEWAY]
        with subprocess.Popen(command, env=commands.clean_environment(), stdin=subprocess.DEVNULL) as server:
            try:
                wait("the NBD server listens", socket.exists)
                yield
            finally:
                server.kill()

    def write(self, name, offset, length):
        """Writes new data, half of which can be compressed."""
        data = self.files / "data"
        for at in range(offset, offset + length, 16 * MIB):
            mib = min(16, (offset + length - at) // MIB)
            data.write_bytes(b"".join(self.random.randbytes(MIB // 2) + b"text" * (MIB // 8) for _ in range(mib)))
            for target in (self.uri(name), self.reference(name)):
                succeed("qemu-io", "-f", "raw", "-c", f"write -s {data} {at} {mib * MIB}", target)

    def copy_reference(self, source, name):
        self.reference(name).write_bytes(self.reference(source).read_bytes())

    def snapshot(self, name):
        self.levee("snapshot", "create", name)
        self.copy_reference("vm", name)

    @contextmanager
    def verified_load(self):
        """Its rate is low enough for chunks to be packed meanwhile."""
        stop = threading.Event()

        def load():
            while True:
                self.passes += 1
                fio_pass(self.passes, "--ioengine=nbd", f"--uri={self.uri('vm')}", "--iodepth=4", "--rate_iops=,100")
                if stop.is_set():
                    return

        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(load)
            try:
                yield
            finally:
                stop.set()
                running.result()
        fio_pass(self.passes, f"--filename={self.reference('vm')}")

    def kill_with_leader(self, node):
        self.levee("down", "--kill", node, f"meta-{self.levee('status')['leader']}")
        self.levee("up", "--detach")

    def volume(self, name="vm"):
        return self.levee("volume", "show", name)

    def pack_until(self, what, name, condition):
        """A pass skips chunks with a copy or a fragment that is not ready, so several may be needed."""

        def is_done():
            volume = self.volume(name)
            if not volume["cold"]["packing"] and not condition(volume):
                self.levee("volume", "pack", name)
            return condition(volume)

        wait(what, is_done)

    def is_redundant(self, name):
        volume = self.volume(name)
        report = volume["attachment"]["report"] or {}
        is_whole = report.get("state") == "serving" and report["degraded_chunks"] == report["packs"]["degraded"] == 0
        return is_whole and not volume.get("storage_change")

    def count_replicas(self, is_chosen):
        return sum(disk["replicas"] for disk in self.levee("disk", "list") if is_chosen(disk))

    def compare(self, names):
        for name in names:
            succeed("qemu-img", "compare", "-f", "raw", "-F", "raw", self.reference(name), self.uri(name))


def is_packed(volume):
    return volume["cold"]["packs"] == volume["chunks"]


def add_disks(scene, nodes, disk_class):
    for node in nodes:
        path = scene.cluster.directory / node / f"{disk_class}.img"
        scene.levee("disk", "add", node, str(path), "--format", "--size", str(disk_size()), "--class", disk_class)


def disk_size():
    return max(4 << 30, 16 * SIZE)


def pack_and_merge(scene, repository):
    scene.write("vm", 0, SIZE)
    scene.levee("volume", "cold", "vm", "--code", "4+2")
    with scene.verified_load():
        scene.levee("volume", "pack", "vm")
        scene.kill_with_leader("node-3")
        scene.pack_until("packed", "vm", is_packed)
    scene.snapshot("vm@first")
    scene.levee("backup", "create", "vm@first", *repository)

    scene.write("vm", SIZE // 2, SIZE // 2)
    with scene.verified_load():
        scene.levee("volume", "pack", "vm")
        scene.kill_with_leader(GATEWAY)
        # The snapshot keeps what was overwritten.
        scene.pack_until("merged", "vm", lambda volume: volume["cold"]["data_bytes"] >= SIZE * 3 // 2)
    scene.snapshot("vm@second")
    scene.levee("backup", "create", "vm@second", *repository)


def change_class(scene, old, new):
    with scene.verified_load():
        scene.levee("volume", "set", "vm", "--class", new)
        scene.kill_with_leader("node-5")
        wait("moved to the other class", lambda: scene.count_replicas(lambda disk: disk["class"] == old) == 0)


def derive_volumes(scene, repository, disk_class):
    """A clone with data of its own, and a packed volume from the incremental backup."""
    scene.levee("volume", "create", "clone", "--from", "vm@first")
    scene.copy_reference("vm@first", "clone")
    scene.levee("backup", "restore", "vm@second", "restored", "--class", disk_class, *repository)
    scene.copy_reference("vm@second", "restored")
    for name in ("clone", "restored", "vm@first"):
        scene.levee("volume", "attach", name, "--node", GATEWAY)
    scene.write("clone", 8 * MIB, 4 * MIB)
    scene.levee("volume", "cold", "restored", "--code", "4+2")
    scene.pack_until("packed the restored volume", "restored", is_packed)


def lose_two_nodes(scene):
    """Kills the two with the most copies and fragments, and returns their ids."""
    nodes = {node["id"]: node["name"] for node in scene.levee("status")["nodes"] if node["name"] != GATEWAY}
    disks = scene.levee("disk", "list")
    lost = sorted(nodes, key=lambda node: sum(disk["replicas"] for disk in disks if disk["node"] == node))[-2:]
    scene.levee("down", "--kill", *(nodes[node] for node in lost))
    return lost


@pytest.mark.slow
def test_packs(cluster):
    started = cluster("--nodes", "7", "--metas", "3", "--disk-size", str(disk_size()), "--repair-after", "10s")
    with tempfile.TemporaryDirectory(prefix="e2e-", dir=TARGET) as directory:
        scene = Scene(started, Path(directory))
        # The first disks have the class of this machine's storage.
        first = scene.levee("disk", "list")[0]["class"]
        second = {"ssd": "hdd", "hdd": "ssd"}[first]
        add_disks(scene, NODES, second)
        scene.levee("backup", "init", f"{directory}/backups")
        repository = ["--repository", f"{directory}/backups", "--node", GATEWAY]
        scene.levee("volume", "create", "vm", "--size", str(SIZE), "--class", first)
        scene.levee("volume", "attach", "vm", "--node", GATEWAY)
        with scene.nbd_server():
            pack_and_merge(scene, repository)
            change_class(scene, first, second)
            derive_volumes(scene, repository, second)
            wait("redundant", lambda: all(map(scene.is_redundant, ("vm", "restored"))))

            lost = lose_two_nodes(scene)
            names = ("vm", "vm@first", "clone", "restored")
            scene.compare(names)
            wait("degraded reads", lambda: scene.volume()["attachment"]["report"]["packs"]["degraded_reads"] > 0)

            # Six fragments need six nodes.
            scene.levee("up", "--detach", "--nodes", "8", "node-8")
            add_disks(scene, ["node-8"], second)
            wait("rebuilt", lambda: scene.count_replicas(lambda disk: disk["node"] in lost) == 0)
            wait("redundant again", lambda: all(map(scene.is_redundant, ("vm", "restored"))))
            scene.compare(names)
            for name in ("vm", "restored"):
                scene.levee("volume", "verify", name)
