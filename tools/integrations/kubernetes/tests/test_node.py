"""The node service, on loop devices over FUSE."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

import vhost
from plugin import CLUSTER, WORK, block, mounted, until
from rules import MIB, Rules, clone, create, expand, levee, mapping, node, read, run, write

SHARED = "SINGLE_NODE_MULTI_WRITER"
SECOND = WORK / "pods" / ("second" * 30)


def mounts(path):
    found = json.loads(run("findmnt", "--list", "--json"))["filesystems"]
    return [mount for mount in found if mount["target"] == str(path)]


def usage(use, path=None):
    return node.NodeGetVolumeStats(volume_id=use.id, volume_path=str(path or use.path)).usage


class Mounted(Rules):
    """Rules that leave a published file system as it is, and so share one."""

    @classmethod
    def setUpClass(cls):
        owner = Rules()
        cls.addClassCleanup(owner.doCleanups)
        cls.shared = owner.use(capability=mounted("ext4", "SINGLE_NODE_SINGLE_WRITER")).begin()

    def test_stage_again(self):
        """NodeStageVolume: “is already staged to the staging_target_path, and is identical to the specified
        volume_capability the Plugin MUST reply 0 OK.”"""
        self.shared.stage()
        self.assertEqual([mount["fstype"] for mount in mounts(self.shared.staging)], ["ext4"])

    def test_stage_incompatible(self):
        """NodeStageVolume Errors: “ALREADY_EXISTS … is incompatible with the specified volume_capability flag.”"""
        for other in block(), mounted("xfs"), mounted(mode="SINGLE_NODE_READER_ONLY"):
            self.fails("ALREADY_EXISTS", self.shared.stage, volume_capability=other)

    def test_publish_again(self):
        """NodePublishVolume: “has already been published at the specified target_path, and is compatible … the Plugin
        MUST reply 0 OK.”"""
        self.shared.publish()
        self.assertEqual(len(mounts(self.shared.path)), 1)

    def test_publish_incompatible(self):
        """NodePublishVolume Errors: “is incompatible with the specified volume_capability or readonly flag.”"""
        self.fails("ALREADY_EXISTS", self.shared.publish, readonly=True)
        self.fails("ALREADY_EXISTS", self.shared.publish, volume_capability=block())

    def test_single_writer(self):
        """CreateVolume: “Can only be published once as read/write at a single workload on a single node”"""
        self.fails("FAILED_PRECONDITION", self.shared.publish, SECOND)

    def test_not_staged(self):
        """NodePublishVolume Errors: “STAGE_UNSTAGE_VOLUME capability is set but no staging_target_path was set.”"""
        for staging in "", str(WORK):
            self.fails("FAILED_PRECONDITION", self.shared.publish, staging_target_path=staging)

    def test_unstage_too_early(self):
        """RPC Interactions and Reference Counting: “All NodeUnpublishVolume MUST be called and return success for a
        volume before NodeUnstageVolume”"""
        self.fails("FAILED_PRECONDITION", self.shared.unstage)

    def test_paths_of_another_volume(self):
        """NodeUnstageVolume: “is not staged to the staging_target_path, the Plugin MUST reply 0 OK.”"""
        other = self.use()
        other.staging, other.path = self.shared.staging, self.shared.path
        other.attach()
        self.fails("ALREADY_EXISTS", other.stage)
        other.end()
        self.assertTrue(mounts(other.staging) and mounts(other.path))

    def test_stats(self):
        """NodeGetVolumeStats: “It can be any valid path where volume was previously staged or published.”"""
        for path in self.shared.staging, self.shared.path:
            space, inodes = usage(self.shared, path)
            self.assertEqual((space.total, space.used, space.available), shutil.disk_usage(path))
            self.assertEqual((inodes.unit, inodes.total), (inodes.INODES, os.statvfs(path).f_files))

    def test_stats_elsewhere(self):
        """NodeGetVolumeStats Errors: “NOT_FOUND … does not exist on specified volume_path.”"""
        for path in WORK, "some/path":
            self.fails("NOT_FOUND", usage, self.shared, path)


class Node(Rules):
    def test_undo(self):
        """NodeUnpublishVolume: “The SP MUST delete the file or directory it created at this path.”"""
        for capability in mounted(), block():
            use = self.use(create(size=1, volume_capabilities=[capability]), capability).begin()
            use.end()
            self.assertFalse(use.path.exists() or mounts(use.staging) or os.listdir(use.staging) or mapping(use.id))

    def test_foreign_copies(self):
        """NodeUnstageVolume: “This RPC MUST undo the work by the corresponding NodeStageVolume.” A pod with a hostPath
        above the kubelet's directory has private copies of the mounts."""
        use = self.use().begin()
        agent = ["unshare", "--mount", "--propagation=private", "sh", "-c", "echo && exec cat"]
        with subprocess.Popen(agent, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as pod:
            pod.stdout.readline()
            use.end()
        self.assertEqual((mapping(use.id), os.listdir(use.staging)), (None, []))

    def test_paths_of_the_kubelet(self):
        """NodeGetVolumeStats: “It can be any valid path where volume was previously staged or published.” For a block
        claim, the kubelet names its own bind mount of the device, the directory of that, or a link."""
        use, other = (self.use(capability=block()).begin() for _ in range(2))
        own = WORK / "volumeDevices" / use.id / "pod"
        own.parent.mkdir(parents=True)
        own.touch()
        run("mount", "--bind", use.path, own)
        self.addCleanup(run, "umount", own)
        (WORK / "link").symlink_to(use.path)
        expand(use.id, 64 * MIB)
        for path in own, own.parent, WORK / "link":
            self.assertEqual(usage(use, path)[0].total, 64 * MIB)
            self.assertEqual(node.NodeExpandVolume(volume_id=use.id, volume_path=str(path)).capacity_bytes, 64 * MIB)
            self.fails("NOT_FOUND", usage, other, path)
        node.NodeExpandVolume(volume_id=use.id, volume_path=str(WORK / "later"), staging_target_path=str(use.staging))

    def test_read_only(self):
        """NodePublishVolume: “Indicates SP MUST publish the volume in readonly mode.”"""
        use = self.use(capability=mounted(mode=SHARED, flags=["nosuid", "noatime"])).begin()
        use.publish(SECOND, readonly=True)
        self.addCleanup(use.unpublish, SECOND)
        write(use.path / "file", b"data")
        self.assertEqual((SECOND / "file").read_bytes(), b"data")
        self.assertRaises(OSError, write, SECOND / "file", b"other")
        self.assertLess({"ro", "nosuid"}, set(mounts(SECOND)[0]["options"].split(",")))

    def test_block(self):
        """NodePublishVolume: “the SP SHALL place the block device at target_path.”"""
        use = self.use(capability=block(SHARED)).begin()
        self.assertTrue(use.path.is_block_device())
        self.assertEqual(usage(use)[0].total, 32 * MIB)
        write(use.path, b"data")
        self.fails("FAILED_PRECONDITION", use.publish, SECOND, readonly=True)
        use.unpublish()
        use.publish(readonly=True)
        use.stage()
        self.assertRaises(OSError, write, use.path, b"lost")
        self.assertEqual(read(use.path, 4), b"data")

    def test_data_is_not_formatted(self):
        """NodeStageVolume Errors: “FAILED_PRECONDITION … capabilities not supported by the volume.”"""
        use = self.use(capability=block()).begin()
        write(use.path, b"data")
        use.unpublish()
        use.unstage()
        self.fails("FAILED_PRECONDITION", use.stage, volume_capability=mounted())
        self.assertIsNone(mapping(use.id))
        self.assertEqual(read(use.begin().path, 4), b"data")

    def test_expand(self):
        """GetPluginCapabilities: “the plugin MUST support expansion of volumes currently published and available on
        a node.”"""
        files, device = (self.use(create(volume_capabilities=[how]), how).begin() for how in (mounted("xfs"), block()))
        for use in files, device:
            fields = dict(volume_id=use.id, volume_path=str(use.path), capacity_range={"required_bytes": 512 * MIB})
            self.fails("OUT_OF_RANGE", node.NodeExpandVolume, **fields)
            self.assertTrue(expand(use.id, 512 * MIB).node_expansion_required)
            for _ in range(2):
                self.assertEqual(node.NodeExpandVolume(**fields).capacity_bytes, 512 * MIB)
        self.assertGreater(shutil.disk_usage(files.path).total, 400 * MIB)
        self.assertEqual(int(run("blockdev", "--getsize64", device.path)), 512 * MIB)
        # It has the UUID of a mounted file system.
        self.use(clone(files.id), mounted("xfs")).begin()


class VhostUser(Rules):
    def test_socket(self):
        """NodePublishVolume: “the SP SHALL place the mounted directory at target_path.” QEMU's user finds a socket
        in it, also after the driver and the storage daemon have restarted."""
        use = self.use(create(parameters={"mode": "vhost-user"}, volume_capabilities=[mounted()])).begin()
        self.assertEqual((os.listdir(use.path), mapping(use.id)), (["disk.sock"], None))
        self.assertRaises(OSError, write, use.path / "file", b"data")
        self.fails("ALREADY_EXISTS", use.publish, readonly=True)

        def connects(user):
            connect = [sys.executable, "-c", "from socket import *; socket(AF_UNIX).connect('disk.sock')"]
            return subprocess.run(connect, cwd=use.path, user=user, group=user, capture_output=True).returncode == 0

        def transfer(*request):
            guest = vhost.Device(os.path.relpath(use.path / "disk.sock"))
            try:
                guest.connect()
                return vhost.transfer(guest, *request)
            except vhost.Gone:
                return None
            finally:
                guest.close()

        data = os.urandom(4096)
        self.assertIsNotNone(transfer(vhost.WRITE, 0, data))
        node.restart()
        levee("down", "--kill", "node-1")
        levee("up", "--detach", "node-1")
        until(lambda: connects(107))
        self.assertFalse(connects(108))
        until(lambda: transfer(vhost.READ, 0, b"", 4096) == data)
        use.detach()
        use.attach()
        self.fails("FAILED_PRECONDITION", use.publish)
        self.assertFalse(connects(107))

    def test_planted_link(self):
        """Security: “Both the CO and Plugin SHOULD avoid accidental leakage of sensitive information”"""
        use = self.use(create(parameters={"mode": "vhost-user"}, volume_capabilities=[mounted()]))
        use.attach()
        (CLUSTER / "private").mkdir()
        Path(levee("volume", "attach", use.id)["socket"]).with_suffix(".csi").symlink_to(CLUSTER / "private")
        self.fails("UNAVAILABLE", use.stage)

    def test_hook(self):
        """NodeStageVolume: “SP MUST ensure the CO can use the staged volume as described.” KubeVirt needs a hook."""
        sidecars = json.dumps([{}, {"pvc": {"sharedComputePath": "/var/run/levee/data"}}])
        machine = json.dumps({"metadata": {"annotations": {"hooks.kubevirt.io/hookSidecars": sidecars}}})
        domain = "<domain><devices><disk><target dev='vda'/></disk></devices></domain>"
        for _ in range(2):
            answer = run(Path(__file__).parent / "../kubevirt/on-define-domain", "--vmi", machine, "--domain", domain)
            tree = ElementTree.fromstring(answer)
            _, disk = tree.iter("disk")
            self.assertEqual(disk.find("source").attrib, {"type": "unix", "path": "/var/run/levee/data/disk.sock"})
            self.assertEqual((len(disk.findall("source/reconnect")), disk.find("target").get("dev")), (1, "vdb"))
            # KubeVirt reads the answer into a type that has none of the source's attributes.
            disk.find("source").clear()
            domain = ElementTree.tostring(tree, encoding="unicode")
