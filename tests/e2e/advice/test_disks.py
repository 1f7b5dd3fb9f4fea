"""Advice about disks and nodes that are missing, failed, slow or unreachable."""

import json
import os
import resource
import signal
from contextlib import contextmanager

from framework.wait import wait_until


@contextmanager
def writing(admin, volume):
    """Keeps writing to a volume that node-1 serves."""
    admin.levee(f"volume attach {volume} --node node-1")
    with admin.background(f"{admin.program} nbd --socket nbd --node node-1"):
        wait_until("the NBD socket", (admin.directory / "nbd").exists)
        with admin.background(
            f"qemu-img bench -w -f raw -d 1 -c 1000000000 --pattern 7 nbd+unix:///{volume}?socket=nbd"
        ):
            wait_until("a writer", lambda: admin.levee(f"volume show {volume}").get("writer"))
            yield


def test_advice_missing_disk(start):
    admin = start(3)
    admin.fill("v")
    admin.levee("down node-3")
    admin.shell("levee-stored format node-3/disk-1.img --size 2G --cores 1 --force")
    admin.levee("up --detach")
    admin.follow("of node-3 is missing", "disk fail")
    admin.sees("no data that is still needed")
    admin.follow("of node-3 is dead", "disk remove")
    admin.sees_all_well()
    admin.levee("down node-1 --kill")
    admin.check_data("v", node="node-3")


def test_advice_failed_disk(start):
    admin = start(3)
    admin.fill("v")
    # Writes beyond the file size limit fail with EFBIG if SIGXFSZ is ignored.
    admin.levee("down node-3")
    admin.shell(f"trap '' XFSZ && {admin.program} up --detach")
    resource.prlimit(admin.cluster.pid("node-3"), resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))
    admin.levee("volume import v.raw v --overwrite --node node-1")
    admin.sees("of node-3 is dead")
    admin.levee("down node-3 --kill", "up --detach")
    admin.follow("of node-3 is dead", "disk undrain")
    admin.sees_all_well()
    admin.levee("volume verify v")
    admin.check_data("v")


def test_advice_slow_disk(start):
    admin = start(3)
    admin.fill("v")
    admin.levee("up --detach --nodes 4")
    pid = admin.cluster.pid("node-3")

    def report():
        return admin.levee("volume show v")["attachment"]["report"]

    def evict():
        wait_until("complete copies", lambda: report()["degraded_chunks"] == 0)
        os.kill(pid, signal.SIGSTOP)
        try:
            wait_until("an eviction", lambda: report()["degraded_chunks"] > 0)
        finally:
            os.kill(pid, signal.SIGCONT)
        return report().get("evicted_disks")

    with writing(admin, "v"):
        wait_until("repeated evictions", evict)
        admin.run_advice("are being repaired", "status")
        admin.run_advice("of node-3 is evicted repeatedly", "disk drain")
        admin.sees("of node-3 is drained")
        admin.sees_end_of("evicted repeatedly")


def test_advice_partition(start):
    admin = start(3, "--insecure", "--repair-after=15")
    admin.fill("v")
    disk = admin.disk("node-3")
    admin.levee("volume attach v --node node-1")
    # The meta server moves to another port, and only node-3 keeps the old one.
    admin.levee("down meta-1 node-1 node-2 --kill")
    file = admin.directory / "cluster.json"
    layout = json.loads(file.read_text())
    layout["metas"][0]["port"] += 1
    file.write_text(json.dumps(layout))
    admin.levee("up --detach meta-1 node-1 node-2")
    admin.follow("'node-3' is not declared dead", "disk fail", edit=lambda text: text.replace(" ID", f" {disk}"))


def test_advice_failovers(start):
    admin = start(5)
    admin.fill("v", "--failover any")
    admin.levee("volume attach v --node node-1")
    names = {node["id"]: node["name"] for node in admin.levee("node list")}

    def gateway():
        return names[admin.levee("volume show v")["attachment"]["node"]]

    def is_held():
        return "does not fail over any more" in admin.attempt("doctor").stdout

    down = []

    def crash():
        node = gateway()
        admin.levee(f"down {node} --kill", *(f"up --detach {other}" for other in down))
        down[:] = [node]
        wait_until("a decision", lambda: gateway() != node or is_held())
        return is_held()

    wait_until("the last failover", crash)
    admin.follow("does not fail over any more", "volume detach")
    admin.check_data("v", node=next(name for name in names.values() if name not in down))
