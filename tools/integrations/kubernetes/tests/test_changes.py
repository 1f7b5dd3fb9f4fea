"""Attributes that change, messages for the users of Kubernetes, and the hand-over of a live migration."""

import mmap
import os

from plugin import WORK, Use, block
from rules import CLUSTER, Rules, controller, create, driver, levee, node, run, snapshot

MANY_NODES = block("MULTI_NODE_MULTI_WRITER")


def qos(volume):
    return levee("volume", "show", volume.volume_id).get("qos", {})


def modify(volume, via=controller, **parameters):
    via.ControllerModifyVolume(volume_id=volume.volume_id, mutable_parameters=parameters)


def direct(path, text=None):
    """Writes or reads the first block past the page cache, as KubeVirt's QEMU does."""
    descriptor, page = os.open(path, os.O_RDWR | os.O_DIRECT), mmap.mmap(-1, 4096)
    try:
        page.write(text or b"")
        (os.pwritev if text else os.preadv)(descriptor, [page], 0)
        return page[:].rstrip(b"\0")
    finally:
        os.close(descriptor)


class Attributes(Rules):
    def test_modify(self):
        """ControllerModifyVolume: “This RPC allows the CO to change mutable key attributes of a volume.”"""
        for name, iops in ("slow", 100), ("fast", 9000):
            levee("type", "create", name, f"--iops={iops}")
        volume = create(parameters={"type": "fast"}, mutable_parameters={"type": "slow", "bandwidth": "8Mi"})
        self.assertEqual(qos(volume), {"volume_type": "slow", "limits": {"iops": 100, "bandwidth": 8 << 20}})
        for _ in range(2):
            modify(volume, type="fast", iops="5000")
        self.assertEqual(qos(volume), {"volume_type": "fast", "limits": {"iops": 5000, "bandwidth": 8 << 20}})
        modify(volume, iops="none", bandwidth="none")
        for wrong in {"minCopies": "2"}, {"class": "tape"}, {"iops": "0"}, {"type": "absent", "iops": "50"}:
            self.fails("INVALID_ARGUMENT", modify, volume, **wrong)
            self.fails("INVALID_ARGUMENT", create, mutable_parameters=wrong)
        self.assertEqual(qos(volume), {"volume_type": "fast", "limits": {"iops": 9000}})

    def test_modify_copies(self):
        """ControllerModifyVolume: “This RPC allows the CO to change mutable key attributes of a volume.”"""
        volume = create(parameters={"copies": "3"}, mutable_parameters={"copies": "2"})
        self.assertEqual(levee("volume", "show", volume.volume_id)["copies"], 2)
        for _ in range(2):
            modify(volume, **{"copies": "3", "class": "any"})
        self.assertEqual(levee("volume", "show", volume.volume_id)["copies"], 3)
        self.fails("INVALID_ARGUMENT", modify, volume, copies="1")
        self.fails("RESOURCE_EXHAUSTED", modify, volume, copies="5")

    def test_limits_need_an_admin(self):
        """ControllerModifyVolume Errors: “INVALID_ARGUMENT … Indicates that the CO has specified mutable parameters not
        supported by the volume.”"""
        (WORK / "operator").write_text(run("levee", "--dir", CLUSTER, "token", "create", "csi", "--role=operator"))
        limited = driver("operator", "--mode=controller", LEVEE_TOKEN_FILE=str(WORK / "operator"))
        self.addCleanup(limited.kill)
        self.assertIn("type", self.fails("INVALID_ARGUMENT", modify, create(), via=limited, iops="100"))
        self.fails("INVALID_ARGUMENT", create, "refused", via=limited, mutable_parameters={"iops": "100"})
        self.assertNotIn("refused", [volume["name"] for volume in levee("volume", "list")])

    def test_get_snapshot(self):
        """GetSnapshot Errors: “NOT_FOUND … Indicates that a snapshot corresponding to the specified snapshot_id does
        not exist.”"""
        taken = snapshot(create().volume_id)
        self.assertEqual(controller.GetSnapshot(snapshot_id=taken.snapshot_id).snapshot, taken)
        controller.DeleteSnapshot(snapshot_id=taken.snapshot_id)
        for unknown in taken.snapshot_id, "absent":
            self.fails("NOT_FOUND", controller.GetSnapshot, snapshot_id=unknown)

    def test_messages(self):
        """Error Scheme: “The status message MUST contain a human readable description of error” It becomes an event."""
        name = create().volume_id
        taken = snapshot(name)
        said = self.fails("FAILED_PRECONDITION", controller.DeleteVolume, volume_id=name)
        self.assertIn(f"the VolumeSnapshot whose content has the handle {taken.snapshot_id}", said)
        levee("snapshot", "protect", taken.snapshot_id)
        said += self.fails("FAILED_PRECONDITION", controller.DeleteSnapshot, snapshot_id=taken.snapshot_id)
        self.assertNotIn("`levee", said)


class HandOver(Rules):
    def on(self, plugin, volume):
        """The nodes share this host, and so the names of devices and records. Each gets its own."""
        use = Use(controller, plugin, volume, MANY_NODES, pod=f"{volume.volume_id}-{id(plugin)}")
        use.staging = use.staging.with_name(use.path.name)
        use.staging.mkdir(exist_ok=True)
        self.addCleanup(use.end)
        return use

    def published(self, volume):
        entries = controller.ListVolumes().entries
        return sorted(next(it for it in entries if it.volume.volume_id == volume.volume_id).status.published_node_ids)

    def test_live_migration(self):
        """ControllerPublishVolume Errors: “FAILED_PRECONDITION … has already been published at another node and does
        not have MULTI_NODE volume capability.” With that capability, the second node takes over by writing."""
        private = "mount -t tmpfs tmpfs /run/levee-map && mount -t tmpfs tmpfs /run/levee-csi && mount -t tmpfs tmpfs"
        for directory in "/run/levee-map", "/run/levee-csi":
            os.makedirs(directory, exist_ok=True)
        host = ["unshare", "--mount", "--propagation=unchanged", "sh", "-c", f'{private} /dev/levee && exec "$@"', "sh"]
        second = driver("second-host", "--mode=node", "--node=node-2", prefix=host)
        self.addCleanup(second.kill)
        volume = create(volume_capabilities=[MANY_NODES])
        source, target = self.on(node, volume), self.on(second, volume)
        direct(source.begin().path, b"first")
        self.assertEqual((direct(target.begin().path), self.published(volume)), (b"first", ["node-1", "node-2"]))
        self.fails("FAILED_PRECONDITION", controller.ControllerPublishVolume, **target.how, node_id="node-3")
        target.end()
        direct(source.path, b"not migrated")

        for _ in range(2):
            target.begin()
            direct(source.path, b"last of the source")
            self.assertEqual(direct(target.path), b"last of the source")
            direct(target.path, b"migrated")
            self.assertRaises(OSError, direct, source.path, b"late")
            source.end()
            # A pod that is restarted on its node keeps the attachment.
            target.unpublish()
            target.unstage()
            target.stage()
            target.publish()
            self.assertEqual((direct(target.path), self.published(volume)), (b"migrated", [target.node_id]))
            source, target = target, source

        target.begin()
        source.end()
        self.assertEqual((direct(target.path), self.published(volume)), (b"migrated", [target.node_id]))
