"""What volumes and disks really hold, and how much more fits."""

import os
import re
import signal
import time

import pytest
from framework import nbd
from framework.api import Api
from framework.wait import Pending, wait_until

MIB = 1 << 20


def wait_for_space(cluster, name, stored, on_disks):
    def is_measured():
        (space,) = [volume.get("space", {}) for volume in cluster.levee("volume", "list") if volume["name"] == name]
        return (space.get("stored"), space.get("on_disks")) == (stored, on_disks) or Pending(space)

    wait_until(f"{name} takes {stored} bytes", is_measured)


def one_mib(cluster):
    path = cluster.directory / "one.raw"
    path.write_bytes(os.urandom(MIB))
    return path


def metrics(cluster):
    api = Api(cluster.directory / "ca.pem", (cluster.directory / "admin.token").read_text().strip())
    return api.get(f"https://127.0.0.1:{cluster.port}", "/metrics")[1].splitlines()


def room(cluster):
    return wait_until("all disks have reported", lambda: cluster.levee("cluster", "limits").get("room"))


@pytest.mark.fast
def test_space(cluster):
    three = cluster("--nodes", "3", "--disk-size", "8G")
    three.levee("volume", "create", "v", "--size", "20G")
    before = room(three)
    with nbd.exporting(three) as path, nbd.connected(path, "v") as disk:
        for gib in range(4):
            disk.write(gib << 30, os.urandom(MIB))
        wait_for_space(three, "v", 4 * MIB, 12 * MIB)
        three.levee("snapshot", "create", "v@a")
        disk.write(0, os.urandom(MIB))
    three.levee("volume", "detach", "v", "--force")
    three.levee("volume", "create", "clone", "--from", "v@a")
    wait_for_space(three, "v", 5 * MIB, 15 * MIB)
    wait_for_space(three, "clone", 0, 0)
    assert re.search(r"^v +20 GiB +5 MiB ", three.output("volume", "list"), re.MULTILINE)
    (listed,) = three.levee("volume", "list", "--filter", "volume=v")
    assert listed["used"] == listed["chunks"] * 64 * MIB
    assert f'levee_volume_on_disks_bytes{{volume="v"}} {15 * MIB}' in metrics(three)

    assert (before["copies"], before["has_spare_node"]) == (3, False)
    wait_until("the room shrinks", lambda: room(three)["bytes"] <= before["bytes"] - 5 * MIB)
    assert any(line.startswith("levee_capacity_room_bytes ") for line in metrics(three))
    assert "more data with 3 copies" in three.output("status")

    three.levee("volume", "import", "--copies", "1", one_mib(three), "gold")
    three.levee("snapshot", "create", "gold@a")
    three.levee("volume", "create", "heir", "--from", "gold@a")
    three.levee("snapshot", "delete", "gold@a")
    three.levee("volume", "delete", "gold", "--purge")
    wait_until("the parent is counted", lambda: f"levee_deleted_parents_on_disks_bytes {MIB}" in metrics(three))
    assert three.levee("volume", "list", "--filter", "volume=heir")[0]["space"]["deleted_parents"] == MIB

    # Copies that cannot be measured do not count as empty.
    for node in ("node-1", "node-2", "node-3"):
        three.kill(node)
        wait_for_space(three, "v", 5 * MIB, 15 * MIB)
    wait_until("no room is left", lambda: room(three)["bytes"] == 0)


def test_space_is_current_after_a_node_has_hung(cluster):
    two = cluster("--nodes", "2", "--disk-size", "2G", "--insecure")
    room(two)
    os.kill(two.pid("node-2"), signal.SIGSTOP)
    try:
        two.levee("volume", "list")
        time.sleep(10)
    finally:
        os.kill(two.pid("node-2"), signal.SIGCONT)
    two.levee("volume", "import", "--copies", "1", one_mib(two), "v")
    wait_for_space(two, "v", MIB, MIB)


@pytest.mark.slow
def test_room_is_left_for_repair(cluster):
    four = cluster("--nodes", "4", "--disk-size", "2G", "--repair-after", "2s")
    promised = room(four)
    assert promised["has_spare_node"]
    size = promised["bytes"] * 9 // 10 // MIB
    four.levee("volume", "create", "v", "--size", f"{size}M")
    with nbd.exporting(four) as path, nbd.connected(path, "v") as disk:
        data = os.urandom(MIB)
        for mib in range(size):
            disk.write(mib * MIB, data)
        wait_until("little room is left", lambda: room(four)["bytes"] < promised["bytes"] // 8)
        four.kill("node-4")

        def is_repaired():
            disks = four.levee("disk", "list")
            return any(disk["state"] == "dead" and not disk["replicas"] for disk in disks) or Pending(disks)

        wait_until("the copies of node-4 are replaced", is_repaired, 600, 1)


@pytest.mark.fast
def test_disk_show(cluster):
    one = cluster("--nodes", "1", "--disk-size", "2G")
    (listed,) = one.levee("disk", "list")
    shown = one.levee("disk", "show", f"node-1:{listed['path']}")
    assert (shown["id"], shown["node_name"], shown["read_errors"]) == (listed["id"], "node-1", 0)
    number = os.stat(listed["path"]).st_dev
    sysfs = os.path.realpath(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}")
    assert (shown["device"] is not None) == os.path.exists(sysfs)
    one.kill("node-1")
    assert "Device      unknown: " in one.output("disk", "show", str(listed["id"]))
