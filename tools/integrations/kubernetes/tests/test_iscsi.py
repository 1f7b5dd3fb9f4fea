"""Block claims of the mode iscsi, on real targets. bin/iscsiadm stands in for open-iscsi."""

import json
import os
import subprocess
from pathlib import Path

import grpc
from plugin import CLUSTER, WORK, Use, block, mounted, retried, until
from rules import MIB, Rules, controller, create, driver, expand, levee, run
from test_changes import MANY_NODES, direct

ISCSI = {"mode": "iscsi"}


def shared():
    return create(parameters=ISCSI, volume_capabilities=[MANY_NODES])


def iscsi(volume):
    return levee("volume", "show", volume.volume_id)["iscsi"]


def published(volume):
    [entry] = [it for it in controller.ListVolumes().entries if it.volume.volume_id == volume.volume_id]
    return sorted(entry.status.published_node_ids)


class Host:
    """A node with its own target, and a driver that has its own records and sessions."""

    def __init__(self, node):
        self.node, self.root, self.portal = node, WORK / "hosts" / node, "127.0.0.1:0"
        self.initiator = f"iqn.2026-12.levee.csi:{node}"
        self.start_target()
        script = ""
        for name, path in ("class", "/sys/class"), ("lib", "/var/lib"), ("records", "/run/levee-csi"):
            (self.root / name).mkdir(parents=True)
            script += f'mount --mkdir --bind "$ISCSI_HOST/{name}" {path} && '
        self.driver = driver(
            f"iscsi-{node}",
            "--mode=node",
            f"--node={node}",
            f"--iscsi-portal={self.portal}",
            prefix=["unshare", "--mount", "--propagation=unchanged", "sh", "-c", script + 'exec "$@"', "sh"],
            ISCSI_HOST=str(self.root),
            PATH=f"{Path(__file__).parent / 'bin'}:{os.environ['PATH']}",
        )

    def start_target(self, *options):
        command = ["levee", "target", f"--node={self.node}", f"--listen={self.portal}", *options]
        with open(CLUSTER / "log/target.log", "a") as log:
            self.target = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        with self.target.stdout as said:
            advertised = said.readline().split()[3]
        if self.portal.endswith(":0"):
            self.portal = advertised

    def stop_target(self):
        self.target.terminate()
        self.target.wait()

    def close(self):
        self.driver.kill()
        self.stop_target()

    def sessions(self):
        return list(self.root.glob("class/iscsi_session/*"))

    def leftovers(self):
        return self.sessions() + list(self.root.glob("lib/iscsi/nodes/*")) + list(self.root.glob("records/*"))

    def record(self):
        [record] = self.root.glob("lib/iscsi/nodes/*/*/default")
        return record

    def secret(self):
        return self.record().read_text().split("password = ")[1].split()[0]

    def is_refused(self, volume, secret):
        url = f"iscsi://{self.portal}/{iscsi(volume)['target']}/0"
        env = {**os.environ, "LIBISCSI_CHAP_USERNAME": "csi", "LIBISCSI_CHAP_PASSWORD": secret}
        return (
            subprocess.run(
                ["iscsi-inq", "-i", self.initiator, url], env=env, capture_output=True, check=False
            ).returncode
            != 0
        )

    def killed_after(self, operation, call):
        (self.root / "kill").write_text(operation)
        try:
            call()
        except grpc.RpcError:
            assert not (self.root / "kill").exists(), "the call has failed before that operation"
            self.driver.restart()
        else:
            raise AssertionError(f"the call has not run the operation {operation}")


class Iscsi(Rules):
    @classmethod
    def setUpClass(cls):
        cls.hosts = []
        for node in "node-1", "node-2":
            cls.hosts.append(Host(node))
            cls.addClassCleanup(cls.hosts[-1].close)
        cls.one, cls.two = cls.hosts

    def setUp(self):
        super().setUp()
        self.addCleanup(lambda: self.assertEqual(self.one.leftovers() + self.two.leftovers(), []))

    def on(self, host, volume, capability=MANY_NODES):
        use = Use(controller, host.driver, volume, capability, pod=f"{volume.volume_id}-{host.node}")
        self.addCleanup(use.end)
        return use

    def test_two_writers(self):
        """CreateVolume: “Can be published as read/write at multiple nodes simultaneously.”"""
        volume = shared()
        first, second = (self.on(host, volume).begin() for host in self.hosts)
        for writer, reader in (first, second), (second, first), (first, second):
            data = os.urandom(8).hex().encode()
            direct(writer.begin().path, data)
            self.assertEqual(direct(reader.path), data)
        self.assertEqual(published(volume), ["node-1", "node-2"])
        # The target of the first node serves the volume, and goes on doing so.
        attachment = levee("volume", "show", first.id)["attachment"]["attachment"]
        for _ in range(2):
            first.end()
        direct(second.path, b"alone")
        self.assertEqual(levee("volume", "show", first.id)["attachment"]["attachment"], attachment)
        self.assertEqual((published(volume), self.one.leftovers()), (["node-2"], []))
        second.end()
        self.assertEqual(direct(first.begin().path), b"alone")
        first.end()
        controller.DeleteVolume(volume_id=first.id)

    def test_unsupported(self):
        """CreateVolume: “If ANY of the specified volume capabilities are not supported by the SP, the call MUST
        return the appropriate gRPC error code.”"""
        for capability in mounted(mode="MULTI_NODE_MULTI_WRITER"), mounted(), block("SINGLE_NODE_READER_ONLY"):
            self.fails("INVALID_ARGUMENT", create, parameters=ISCSI, volume_capabilities=[capability])
        use = self.on(self.one, shared())
        use.attach()
        use.stage()
        self.fails("FAILED_PRECONDITION", use.publish, readonly=True)

    def test_single_node(self):
        """ControllerPublishVolume Errors: “FAILED_PRECONDITION … has already been published at another node and does
        not have MULTI_NODE volume capability.”"""
        volume = create(parameters=ISCSI)
        first, second = (self.on(host, volume, block()) for host in self.hosts)
        first.attach()
        self.fails("FAILED_PRECONDITION", second.attach)
        self.fails("FAILED_PRECONDITION", controller.DeleteVolume, volume_id=first.id)
        without_iscsi = {"volume_id": first.id, "volume_capability": block(), "node_id": "node-1"}
        self.fails("FAILED_PRECONDITION", controller.ControllerPublishVolume, **without_iscsi)
        first.detach()
        controller.ControllerPublishVolume(**without_iscsi)
        self.fails("FAILED_PRECONDITION", second.attach)

    def test_secret(self):
        """Security: “Both the CO and Plugin SHOULD avoid accidental leakage of sensitive information”"""
        self.on(self.one, shared()).begin()
        self.assertEqual(self.one.record().stat().st_mode & 0o777, 0o600)
        for path in self.one.root / "calls", *self.one.root.glob("records/*"), *CLUSTER.glob("log/*.log"):
            self.assertNotIn(self.one.secret().encode(), path.read_bytes(), path)

    def test_expand(self):
        """GetPluginCapabilities: “the plugin MUST support expansion of volumes currently published and available on
        a node.”"""
        volume = shared()
        uses = [self.on(host, volume).begin() for host in self.hosts]
        expand(volume.volume_id, 64 * MIB)
        for use in uses * 2:
            fields = {"volume_id": use.id, "volume_path": str(use.path)}
            self.assertEqual(retried(use.node.NodeExpandVolume, **fields).capacity_bytes, 64 * MIB)
            self.assertEqual(int(run("blockdev", "--getsize64", use.path)), 64 * MIB)
            self.assertEqual(use.node.NodeGetVolumeStats(**fields).usage[0].total, 64 * MIB)

    def test_fencing(self):
        """ControllerUnpublishVolume: “the SP MUST unpublish the volume from the specified node.” Kubernetes does not
        unstage it on a node that it has given up."""
        volume = shared()
        kept, lost = (self.on(host, volume).begin() for host in self.hosts)
        secret = self.two.secret()
        self.assertFalse(self.two.is_refused(volume, secret))
        lost.detach()
        until(lambda: self.two.is_refused(volume, secret))
        self.fails("FAILED_PRECONDITION", lost.stage)
        # What a node leaves if it is killed after it has lost the race with its unpublication.
        levee("volume", "allow", lost.id, self.two.initiator)
        self.assertEqual(published(volume), ["node-1"])
        self.fails("FAILED_PRECONDITION", lost.stage)
        self.assertEqual([one["name"] for one in iscsi(volume)["initiators"]], [self.one.initiator])
        direct(kept.path, b"meanwhile")
        lost.attach()
        self.fails("FAILED_PRECONDITION", lost.publish)
        lost.unpublish()
        retried(lost.publish)
        self.assertEqual(direct(lost.path), b"meanwhile")

    def test_all_nodes(self):
        """ControllerUnpublishVolume: “the SP MUST unpublish the volume from all nodes it is published to.”"""
        volume, other = shared(), "iqn.2026-01.com.example:db1"
        for host in self.hosts:
            self.on(host, volume).attach()
        levee("volume", "allow", volume.volume_id, other)
        controller.ControllerUnpublishVolume(volume_id=volume.volume_id)
        self.assertEqual([one["name"] for one in iscsi(volume)["initiators"]], [other])

    def test_interrupted_calls(self):
        """NodeStageVolume: “If this RPC failed, or the CO does not know if it failed or not, it MAY choose to call
        NodeStageVolume again”"""
        host, use = self.one, self.on(self.one, shared())
        use.attach()
        for operation in "logout", "delete", "new", "login":
            host.killed_after(operation, use.stage)
            use.unstage()
            self.assertEqual(host.leftovers(), [])
            host.killed_after(operation, use.stage)
            direct(use.begin().path, operation.encode())
            use.unpublish()
            host.killed_after("delete" if operation == "delete" else "logout", use.unstage)
            use.unstage()
            self.assertEqual(host.leftovers(), [])
        host.killed_after("new", use.stage)
        host.record().write_text("")
        use.begin()
        host.driver.restart()
        self.assertEqual(direct(use.path), b"login")
        self.assertEqual(json.loads(next(host.root.glob("records/*")).read_text())["format"], 2)

    def test_lost_session(self):
        """NodePublishVolume: “SP MUST ensure the CO can use the published volume as described. Otherwise SP MUST
        return the appropriate gRPC error code.”"""
        use = self.on(self.one, shared()).begin()
        direct(use.path, b"data")
        (self.one.sessions()[0] / "state").write_text("FAILED\n")
        self.fails("FAILED_PRECONDITION", use.publish)
        use.unpublish()
        use.publish()
        self.assertEqual(direct(use.path), b"data")

    def test_unusable_portal(self):
        """NodeStageVolume: “If this RPC failed, or the CO does not know if it failed or not, it MAY choose to call
        NodeStageVolume again”"""
        use = self.on(self.one, shared())
        use.attach()
        self.one.stop_target()
        try:
            self.assertIn(f"{self.one.portal}: iscsiadm has failed", self.fails("UNAVAILABLE", use.stage))
            self.assertEqual(self.one.leftovers(), [])
        finally:
            self.one.start_target()
        self.two.stop_target()
        self.two.start_target(f"--advertise={self.one.portal}")
        try:
            self.assertIn("several iSCSI targets", self.fails("FAILED_PRECONDITION", use.stage))
        finally:
            self.two.stop_target()
            self.two.start_target()
        use.begin()

    def test_dead_target(self):
        """CreateVolume: “Can be published as read/write at multiple nodes simultaneously.” The other nodes go on
        when the target that serves the volume dies."""
        volume = shared()
        first, second = (self.on(host, volume).begin() for host in self.hosts)
        direct(first.path, b"before")
        self.one.target.kill()
        self.one.target.wait()
        try:
            self.assertEqual(direct(second.path), b"before")
            direct(second.path, b"after")
        finally:
            self.one.start_target()
        self.assertEqual(direct(first.path), b"after")
