"""Multi-attach and iSCSI connections, through Cinder's API and two real targets. libiscsi stands in for the hosts."""

import os
import subprocess
import types
import unittest
import uuid

import rig
from cloud import INSTANCE, Attachment, act, call, create, delete, in_levee, read, volume_type
from levee_cinder import attachments, iscsi
from levee_cinder.api import LeveeError
from levee_cinder.connections import ALWAYS, FALLBACK, MULTIATTACH, Connections
from levee_cinder.volumes import users
from os_brick.initiator.connectors.iscsi import ISCSIConnector
from rig import api, volumes

BASE_PORT = int(os.environ["BASE_PORT"])
PORTALS = {"node-1": f"127.0.0.1:{BASE_PORT + 79}", "node-2": f"127.0.0.1:{BASE_PORT + 80}"}
TOOL_SECONDS = 180


def initiator(host):
    return f"iqn.2026-01.com.example:{host}"


def connector(host, **fields):
    return {"host": f"{host}.example.com", "initiator": initiator(host), "mountpoint": "/dev/vdb", **fields}


def state(volume):
    """Its initiators, and whether it is shared."""
    found = in_levee(volume)
    return iscsi.initiators(found), found.get("iscsi", {}).get("shared", False)


def portals():
    return {portal["node"]: portal["address"] for portal in api.request("GET", "targets/node-1")["portals"]}


class Login:
    """An attachment as Nova makes it, and the host's logins with the returned properties."""

    def __init__(self, volume, host, instance=None, **fields):
        self.connector = connector(host, **fields)
        fields = {"volume_uuid": volume, "instance_uuid": instance or str(uuid.uuid4()), "connector": self.connector}
        attachment = call("POST", "attachments", {"attachment": fields}, "member")
        self.id, self.properties = attachment["id"], attachment["connection_info"]
        assert self.properties["driver_volume_type"] == "iscsi"
        call("POST", f"attachments/{self.id}/action", {"os-complete": None})

    def delete(self):
        call("DELETE", f"attachments/{self.id}", user="member")

    def paths(self):
        """Portal, target and LUN of each path, as os-brick reads them."""
        return ISCSIConnector(root_helper=None)._get_ips_iqns_luns(self.properties)

    def can_log_in(self, path=None, secret=None):
        portal, target, lun = path or self.paths()[0]
        user, secret = self.properties["auth_username"], secret or self.properties["auth_password"]
        environment = {**os.environ, "LIBISCSI_CHAP_USERNAME": user, "LIBISCSI_CHAP_PASSWORD": secret}
        command = ["iscsi-inq", "-i", self.connector["initiator"], f"iscsi://{portal}/{target}/{lun}"]
        done = subprocess.run(command, env=environment, capture_output=True, timeout=TOOL_SECONDS, check=False)
        return done.returncode == 0

    def await_refusal(self):
        api.wait("the target to refuse the login", lambda: not self.can_log_in())

    def qemu_io(self):
        it = self.properties
        options = (
            f"driver=iscsi,transport=tcp,portal={it['target_portal']},target={it['target_iqn']},lun={it['target_lun']},"
            f"initiator-name={self.connector['initiator']},user={it['auth_username']},password-secret=chap"
        )
        return ["qemu-io", "--object", f"secret,id=chap,data={it['auth_password']}", "--image-opts", options]

    def run(self, command):
        subprocess.run([*self.qemu_io(), "-c", command], check=True, stdout=subprocess.DEVNULL, timeout=TOOL_SECONDS)


class Case(unittest.TestCase):
    def new(self, multiattach=False):
        volume = create("volume", size=1, volume_type=volume_type(multiattach=multiattach))
        self.addCleanup(self.remove, volume)
        return volume

    def remove(self, volume):
        for attachment in call("GET", f"attachments?volume_id={volume}"):
            call("DELETE", f"attachments/{attachment['id']}")
        self.assertNotIn("iscsi", in_levee(volume))
        delete("volume", volume)
        for deleted in api.items("trash"):
            api.find("trash/purge", "POST", {"ids": [deleted["id"]]})


class WithoutTargets(Case):
    def test_a_failed_connection_leaves_nothing(self):
        volume = self.new(multiattach=True)
        self.assertRaises(AssertionError, Login, volume, "a")
        self.assertNotIn("iscsi", in_levee(volume))
        with self.assertRaisesRegex(LeveeError, "start levee-target"):
            iscsi.connect(volumes, f"volume-{volume}", initiator("a"), multiattach=False)


class WithTargets(Case):
    @classmethod
    def setUpClass(cls):
        for node, portal in PORTALS.items():
            with open(rig.WORK / "targets.log", "ab") as log:
                command = ["levee", "target", "--node", node, "--listen", portal]
                target = subprocess.Popen(command, stdout=log, stderr=log)
            cls.addClassCleanup(target.wait)
            cls.addClassCleanup(target.terminate)
        api.wait("the targets", lambda: portals() == PORTALS)

    def stay_logged_in(self, login, volume):
        session = subprocess.Popen(login.qemu_io(), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
        self.addCleanup(session.communicate)
        self.addCleanup(session.kill)
        api.wait("the login", lambda: iscsi.is_served(in_levee(volume)))

    def test_hosts_share_a_volume(self):
        volume = self.new(multiattach=True)
        first, second = Login(volume, "node-1", multipath=True), Login(volume, "b")
        self.assertEqual(state(volume), ([initiator("b"), initiator("node-1")], True))
        expected = {"auth_method": "CHAP", "discard": True, "target_discovered": False, "volume_id": volume}
        self.assertEqual({key: first.properties[key] for key in expected}, expected)
        for login in first, second:
            self.assertCountEqual([portal for portal, _, _ in login.paths()], PORTALS.values())
            self.assertTrue(all(login.can_log_in(path) for path in login.paths()))
        self.assertFalse(first.can_log_in(secret=second.properties["auth_password"]))
        first.run("write -P 65 0 4k")
        second.run("read -P 65 0 4k")
        first.delete()
        first.await_refusal()
        second.run("read -P 65 0 4k")
        second.delete()
        act(volume, "os-retype", new_type=volume_type())
        self.assertEqual(read(volume), b"A" * rig.BLOCK)

    def test_two_attachments_on_one_host(self):
        volume = self.new(multiattach=True)
        first, second = (Login(volume, "a", initiator=initiator("Upper-Case")) for _ in range(2))
        self.assertTrue(first.can_log_in())
        first.delete()
        self.assertTrue(second.can_log_in())
        second.delete()
        second.await_refusal()

    def test_forced_detach(self):
        volume = self.new(multiattach=True)
        first, second, third = (Login(volume, host) for host in "abc")
        only_host = {"host": first.connector["host"]}
        act(volume, "os-force_detach", "in-use", "admin", attachment_id=first.id, connector=only_host)
        self.assertEqual(state(volume), ([initiator("b"), initiator("c")], True))
        self.stay_logged_in(third, volume)
        act(volume, "os-force_detach", "in-use", "admin", attachment_id=second.id)
        self.assertEqual((state(volume), users(in_levee(volume))), (([], False), []))
        third.await_refusal()

    def test_a_repeated_detach_spares_the_target(self):
        volume = self.new(multiattach=True)
        self.stay_logged_in(Login(volume, "a"), volume)
        before = in_levee(volume)["attachment"]
        node = before["node_name"]
        call("POST", f"volumes/{volume}/action", {"os-terminate_connection": {"connector": connector(node)}})
        self.assertEqual(in_levee(volume)["attachment"]["attachment"], before["attachment"])
        with self.assertRaisesRegex(LeveeError, "served over iSCSI"):
            attachments.connect(volumes, f"volume-{volume}", node, "rw")

    def test_live_migration(self):
        volume = self.new()
        source = Login(volume, "a", INSTANCE)
        self.assertEqual(state(volume), ([initiator("a")], False))
        source.run("write -P 66 0 4k")
        Login(volume, "b", INSTANCE).delete()
        self.assertEqual(state(volume), ([initiator("a")], False))
        # This host has a storage daemon, but the volume is on iSCSI already.
        destination = Login(volume, "node-2", INSTANCE)
        with self.assertRaisesRegex(LeveeError, "not multi-attach"):
            iscsi.connect(volumes, f"volume-{volume}", initiator("c"), multiattach=False)
        self.assertTrue(source.can_log_in() and destination.can_log_in())
        source.delete()
        self.assertEqual(state(volume), ([initiator("node-2")], False))
        source.await_refusal()
        destination.run("read -P 66 0 4k")

    def test_a_device_excludes_iscsi(self):
        volume = self.new()
        with Attachment(volume) as device:
            self.assertRaises(AssertionError, Login, volume, "a", INSTANCE)
            self.assertNotIn("iscsi", in_levee(volume))
            device.write(b"still there")

    def test_an_initiator_that_cinder_has_forgotten(self):
        volume = self.new(multiattach=True)
        snapshot = create("snapshot", volume_id=volume)
        iscsi.connect(volumes, f"volume-{volume}", initiator("a"), multiattach=True)
        act(volume, "revert", snapshot_id=snapshot)
        self.assertNotIn("iscsi", in_levee(volume))
        api.wait("the snapshot", lambda: call("GET", f"snapshots/{snapshot}")["status"] == "available")
        delete("snapshot", snapshot)

    def test_upload_in_use(self):
        volume, expected = self.new(multiattach=True), rig.WORK / "expected.raw"
        Login(volume, "a").run("write -P 67 0 4k")
        api.wait("the target to detach the volume", lambda: not users(in_levee(volume)))
        upload = act(volume, "os-volume_upload_image", "in-use", image_name="up", disk_format="qcow2", force=True)
        expected.write_bytes(b"C" * rig.BLOCK)
        subprocess.check_call(["qemu-img", "compare", "-q", expected, rig.WORK / "images" / upload["image_id"]])
        self.assertEqual(state(volume), ([initiator("a")], True))

    # These bypass Cinder, which has only one value of the option, and hides the driver's messages.

    def connect(self, volume, mode, host, multiattach=False, **fields):
        record = types.SimpleNamespace(id=volume, name=f"volume-{volume}", multiattach=multiattach)
        record.obj_attr_is_set = lambda name: hasattr(record, name)
        connections = Connections(volumes, types.SimpleNamespace(levee_iscsi=mode, levee_hosts={}))
        return connections.initialize(record, connector(host, **fields))["driver_volume_type"]

    def test_the_option(self):
        volume = self.new()
        self.assertRaisesRegex(LeveeError, "no storage daemon", self.connect, volume, MULTIATTACH, "a")
        self.assertEqual(self.connect(volume, MULTIATTACH, "node-1"), "local")
        self.assertEqual(self.connect(volume, ALWAYS, "node-2"), "local")
        self.assertRaisesRegex(LeveeError, "is attached to node-", self.connect, volume, FALLBACK, "a")
        attachments.disconnect_all(volumes, f"volume-{volume}")
        self.assertEqual(self.connect(volume, ALWAYS, "node-1"), "iscsi")
        attachments.disconnect_all(volumes, f"volume-{volume}")

    def test_bad_initiators(self):
        volume = self.new()
        for name, message in (None, "install open-iscsi"), ("a/b", "begins with"):
            self.assertRaisesRegex(LeveeError, message, self.connect, volume, MULTIATTACH, "a", True, initiator=name)
            self.assertNotIn("iscsi", in_levee(volume))
