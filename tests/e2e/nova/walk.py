"""Takes instances through their lives. nova-test has started OpenStack and the cluster; guest.sh checks the data."""

import itertools
import os
import re
import subprocess
from pathlib import Path

import openstack
from framework.cluster import Cluster
from framework.wait import wait_until

TIMEOUT_S = 600

levee = Cluster(Path(os.environ["CLUSTER_DIR"]), 7400)
cloud = openstack.connect(compute_api_version="2.79")
nova, cinder = cloud.compute, cloud.block_storage


def step(text):
    print(f"==> {text}", flush=True)


def wait(what, condition):
    return wait_until(what, condition, TIMEOUT_S, interval_s=1)


def settled(proxy, resource, status):
    return proxy.wait_for_status(resource, status, ["error"], interval=1, wait=TIMEOUT_S)


def restart(*daemons):
    step(f"killing {', '.join(daemons)}")
    for daemon in daemons:
        levee.kill(daemon)
    levee.levee("up", "--detach")


class Instance:
    def __init__(self, name, flavor, **source):
        disk = {"boot_index": 0, "destination_type": "volume", "volume_size": 1, "delete_on_termination": True}
        server = nova.create_server(
            name=name, flavor_id=flavor.id, networks="none", block_device_mapping=[disk | source]
        )
        self.server = settled(nova, server, "ACTIVE")
        self.root = cinder.get_volume(self.server.attached_volumes[0].id)

    def rounds(self):
        """The boot's id and the disks' counts of each round that the guest has reported."""
        console = nova.get_server_console_output(self.server)["output"]
        assert "has failed" not in console, console
        found = re.findall(r"@([-\w]{36})(.*);", console)
        rounds = [(boot, {disk: int(n) for disk, n in re.findall(r"(\w+)=(\d+)", rest)}) for boot, rest in found]
        # The guest reads each count from its disk, so only the previous round can tell that writes were lost.
        for (_, before), (_, after) in itertools.pairwise(rounds):
            assert all(after[disk] > before[disk] for disk in before.keys() & after.keys()), console
        return rounds

    def has_verified(self, *disks):
        """Waits for a round that begins after this call, and returns its counts."""
        seen = len(self.rounds())

        def latest():
            rounds = self.rounds()
            return len(rounds) > seen + 1 and tuple(rounds[-1][1]) == disks and rounds[-1][1]

        return wait(f"the guest to verify {disks}", latest)

    def reboot(self, kind):
        step(f"{kind.lower()} reboot")
        boots, before = {boot for boot, _ in self.rounds()}, self.rounds()[-1][1]
        nova.reboot_server(self.server, kind)
        wait("the reboot", lambda: nova.get_server(self.server).task_state is None)
        first = wait("the guest", lambda: next((counts for boot, counts in self.rounds() if boot not in boots), None))
        assert all(first[disk] > count for disk, count in before.items()), (before, first)

    def attach(self, volume):
        """Returns the count that the guest finds there."""
        seen = len(self.rounds())
        nova.create_volume_attachment(self.server, volume)
        settled(cinder, cinder.get_volume(volume), "in-use")
        self.has_verified("vda", "vdb")
        return next(counts["vdb"] for _, counts in self.rounds()[seen:] if "vdb" in counts)

    def detach(self, volume):
        nova.delete_volume_attachment(self.server, volume)
        settled(cinder, cinder.get_volume(volume), "available")
        self.has_verified("vda")

    def delete(self):
        nova.delete_server(self.server)
        nova.wait_for_delete(self.server, wait=TIMEOUT_S)
        cinder.wait_for_delete(self.root, wait=TIMEOUT_S)


def snapshot(volume):
    return settled(cinder, cinder.create_snapshot(volume_id=volume.id, force=True), "available")


def create_volume(**fields):
    return settled(cinder, cinder.create_volume(size=1, **fields), "available")


def mapped():
    return {mapping["name"].removeprefix("openstack:volume-") for mapping in levee.levee("mapped")}


def main():
    step("booting from a volume that is made of an image")
    image = cloud.image.create_image("guest", filename="system.img", disk_format="raw", container_format="bare")
    flavor = nova.create_flavor(name="small", ram=256, vcpus=1, disk=0)
    first = Instance("first", flavor, source_type="image", uuid=image.id)
    first.has_verified("vda")
    disks = subprocess.check_output(["virsh", "domblklist", first.server.instance_name], text=True)
    assert f"/dev/levee/openstack:volume-{first.root.id}" in disks, disks

    step("attaching a second volume")
    data = create_volume()
    assert first.attach(data) == 0
    for daemons in ["node-1"], ["node-2", "meta-1"]:
        restart(*daemons)
        before = first.has_verified("vda", "vdb")

    step("taking snapshots of both")
    snapshots = snapshot(first.root), snapshot(data)
    first.reboot("HARD")
    restart("node-1")
    first.has_verified("vda", "vdb")

    step("booting a second instance from the snapshot")
    second = Instance("second", flavor, source_type="snapshot", uuid=snapshots[0].id)
    second.has_verified("vda")
    assert second.rounds()[0][1]["vda"] > before["vda"]
    clone = create_volume(snapshot_id=snapshots[1].id)
    assert second.attach(clone) > before["vdb"]
    second.detach(clone)

    step("moving the second volume to it")
    before = first.has_verified("vda", "vdb")
    first.detach(data)
    assert mapped() == {first.root.id, second.root.id}
    assert second.attach(data) > before["vdb"]

    step("deleting everything")
    for one in snapshots:
        cinder.delete_snapshot(one)
        cinder.wait_for_delete(one, wait=TIMEOUT_S)
    first.delete()
    second.has_verified("vda", "vdb")
    second.delete()
    for volume in data, clone:
        cinder.delete_volume(settled(cinder, cinder.get_volume(volume), "available"))
        cinder.wait_for_delete(volume, wait=TIMEOUT_S)
    assert mapped() == set()
    # Cinder's image cache keeps one.
    [cached] = levee.levee("volume", "list")
    assert cached["name"].endswith(next(cinder.volumes(all_projects=True)).id)


main()
