"""Every operation through Cinder's API, checked by the data on the devices, while daemons are killed."""

import concurrent.futures
import faulthandler
import os
import subprocess
import threading
import unittest
import uuid

import rig
from cloud import BACKEND, Attachment, act, call, create, delete, in_levee, read, settle, volume_type, write
from levee_cinder import attachments
from levee_cinder.volumes import DEPTH, MAX_DEPTH, users
from rig import api, volumes

GIB = 1 << 30
FAR = 900 << 20
STALL_SECONDS = 600


def setUpModule():
    stop, seconds = threading.Event(), float(os.environ["KILL_EVERY"])
    killer = concurrent.futures.ThreadPoolExecutor().submit(rig.kill_until, stop, seconds or None)
    unittest.addModuleCleanup(lambda: print(f"{killer.result()} rounds of kills"))
    unittest.addModuleCleanup(stop.set)


def new(size=1, **fields):
    return create("volume", size=size, **fields)


class Walk(unittest.TestCase):
    def setUp(self):
        """A request to a stalled device never returns, so nothing else would tell where the test waits."""
        faulthandler.dump_traceback_later(STALL_SECONDS)
        self.addCleanup(faulthandler.cancel_dump_traceback_later)

    def tearDown(self):
        """Deleting all that Cinder knows must leave nothing in the cluster."""
        for kind in ("group_snapshot", "snapshot", "backup"):
            for thing in call("GET", f"{kind}s"):
                delete(kind, thing["id"])
        for group in call("GET", "groups"):
            call("POST", f"groups/{group['id']}/action", {"delete": {"delete-volumes": True}})
            settle("group", group["id"], "gone")
        for volume in call("GET", "volumes?all_tenants=1"):
            delete("volume", volume["id"])
        self.assertEqual(api.items("volumes"), [])
        # A host whose node was down learns of the deletion a moment later.
        api.wait("the devices to go", lambda: not any(any(links.glob("openstack:*")) for links in rig.LINKS.values()))
        # The disks are small, and no leader may last long enough to purge the trash by itself.
        for volume in api.items("trash"):
            api.find("trash/purge", "POST", {"ids": [volume["id"]]})

    def test_snapshots_and_clones(self):
        volume = new()
        with Attachment(volume) as device:
            device.write(b"first")
            snapshot = create("snapshot", volume_id=volume)
            device.write(b"second")
            clone = new(source_volid=volume)
            device.write(b"third")
        larger = new(2, snapshot_id=snapshot)
        act(volume, "revert", snapshot_id=snapshot)
        self.assertEqual(read(volume), b"first")
        delete("snapshot", settle("snapshot", snapshot))
        delete("volume", volume)
        act(clone, "os-extend", new_size=3)
        with Attachment(larger) as one, Attachment(clone, "node-2") as other:
            self.assertEqual((one.read(), one.size()), (b"first", 2 * GIB))
            self.assertEqual((other.read(), other.size()), (b"second", 3 * GIB))

    def test_deep_clones_are_flattened(self):
        volume = write(new(), b"deep")
        volumes.label(f"volume-{volume}", {DEPTH: str(MAX_DEPTH - 1)})
        child = new(source_volid=volume)
        grandchild = new(source_volid=child)
        self.assertTrue(in_levee(child)["parent"])
        self.assertFalse(in_levee(grandchild).get("parent"))
        self.assertEqual(read(grandchild), b"deep")

    def test_live_migration(self):
        volume = new()
        source = Attachment(volume)
        source.write(b"before")
        with Attachment(volume, "node-2") as abandoned:
            self.assertEqual(abandoned.read(), b"before")
        self.assertEqual(users(in_levee(volume)), ["node-1"])
        with Attachment(volume, "node-2") as target:
            source.write(b"during")
            self.assertEqual(target.read(), b"during")
            target.write(b"after")
            self.assertRaises(OSError, source.write, b"fenced")
            source.delete()
            # A guest that does not write migrates too.
            back = Attachment(volume)
        with back:
            self.assertEqual(users(in_levee(volume)), ["node-1"])
            self.assertEqual(back.read(), b"after")

    def test_two_attachments_on_one_host(self):
        volume = new()
        with Attachment(volume):
            second = Attachment(volume)
        second.write(b"still there")
        act(volume, "os-force_detach", user="admin", attachment_id=second.id)

    def test_a_device_that_cinder_has_forgotten(self):
        volume = new()
        attachments.connect(volumes, f"volume-{volume}", "node-1", "rw")
        delete("volume", volume)

    def test_detaching_from_an_unknown_host(self):
        volume, action = new(), {"os-terminate_connection": {"connector": {"host": "renamed"}}}
        call("POST", f"volumes/{volume}/action", action)
        attachments.connect(volumes, f"volume-{volume}", "node-1", "rw")
        self.assertRaisesRegex(AssertionError, "Unable to terminate", call, "POST", f"volumes/{volume}/action", action)

    def test_types(self):
        gold = api.request("POST", "volume-types", {"name": uuid.uuid4().hex, "policy": {"weight": 300}})["name"]
        volume = new(2, volume_type=volume_type({"total_iops_sec_per_gb": "400", "read_bytes_sec": str(GIB)}))
        self.assertEqual(in_levee(volume)["qos"]["limits"], {"iops": 800, "read_bandwidth": GIB})
        self.assertFalse(in_levee(new(2, source_volid=volume, volume_type=volume_type())).get("qos"))
        act(volume, "os-retype", new_type=volume_type(volume_type=gold))
        qos = in_levee(volume)["qos"]
        self.assertEqual((qos["weight"], qos.get("limits", {})), (300, {}))
        for wrong in volume_type(copys="2"), volume_type(encrypt="ture"), volume_type({"total_iops_sec": "1"}):
            self.assertIsNone(api.find(f"volumes/volume-{new(wanted='error', volume_type=wrong)}"))

    def test_retype_in_place(self):
        volume = write(new(), b"stays", FAR)
        before = in_levee(volume)["id"]
        for copies in 2, 3:
            act(volume, "os-retype", new_type=volume_type(copies=str(copies)))
            self.assertEqual((in_levee(volume)["id"], in_levee(volume)["copies"]), (before, copies))
            api.wait("the copies to follow", lambda: "storage_change" not in in_levee(volume))
        self.assertEqual(read(volume, FAR), b"stays")

    def test_retype_by_copy(self):
        volume, other = write(new(), b"copied", FAR), volume_type(copies="2", min_copies="1", encrypt="true")
        act(volume, "os-retype", new_type=other, migration_policy="on-demand")
        api.wait("the migration", lambda: call("GET", f"volumes/{volume}")["migration_status"] == "success")
        api.wait("the original to be deleted", lambda: len(call("GET", "volumes?all_tenants=1")) == 1)
        self.assertEqual((in_levee(volume)["copies"], "encryption" in in_levee(volume)), (2, True))
        self.assertEqual(read(volume, FAR), b"copied")
        self.assertTrue(api.items("trash", volume=f"volume-{volume}"), "the original is not temporary")

    def test_groups(self):
        fields = {"name": uuid.uuid4().hex, "group_specs": {"consistent_group_snapshot_enabled": "<is> True"}}
        group_type, plain = call("POST", "group_types", {"group_type": fields})["id"], volume_type()
        group = create("group", group_type=group_type, volume_types=[plain])
        log, data = new(volume_type=plain, group_id=group), write(new(2, volume_type=plain), b"data")
        call("PUT", f"groups/{group}", {"group": {"add_volumes": data}})
        with Attachment(log, "node-2") as device:
            device.write(b"old log")
            snapshot = create("group_snapshot", group_id=settle("group", group))
            device.write(b"new log")
        times = [api.items("snapshots", volume=f"volume-{volume}")[0]["created_at"] for volume in (log, data)]
        self.assertEqual(*times)
        for source, content in ({"group_snapshot_id": snapshot}, b"old log"), ({"source_group_id": group}, b"new log"):
            copy = settle("group", call("POST", "groups/action", {"create-from-src": source})["id"])
            members = call("GET", f"volumes/detail?group_id={copy}")
            self.assertEqual({member["size"]: read(member["id"]) for member in members}, {1: content, 2: b"data"})

    def test_manage(self):
        def manage(kind, name, wanted="available", **fields):
            body = {kind: {"ref": {"source-name": name}, **fields}}
            return settle(kind, call("POST", f"manageable_{kind}s", body)["id"], wanted)

        def manageable(kind):
            entries = call("GET", f"manageable_{kind}s/detail?host=controller@levee")
            return [entry["reference"]["source-name"] for entry in entries if entry["safe_to_manage"]]

        original = api.request("POST", "volumes", {"name": "old", "size": GIB // 2})
        volumes.take_snapshots({"old": "monday"}, "by-hand")
        self.assertEqual((manageable("volume"), manageable("snapshot")), (["old"], ["monday"]))
        delete("volume", manage("volume", "old", "error", host=BACKEND, volume_type=volume_type(copies="2")))
        volume = manage("volume", "old", host=BACKEND)
        self.assertEqual((in_levee(volume)["id"], in_levee(volume)["size"]), (original["id"], GIB))
        for wrong in f"openstack:volume-{volume}", f"volume-{volume}@monday", "missing":
            manage("volume", wrong, "error", host=BACKEND)
        # Cinder does not know the snapshot yet, and must not destroy it.
        delete("volume", volume, "available")
        snapshot = manage("snapshot", "monday", volume_id=volume)
        self.assertEqual(manageable("volume") + manageable("snapshot"), [])
        act(volume, "revert", snapshot_id=snapshot)
        self.assertEqual(in_levee(volume)["size"], GIB)
        call("POST", f"snapshots/{settle('snapshot', snapshot)}/action", {"os-unmanage": {}})
        settle("snapshot", snapshot, "gone")
        act(volume, "os-unmanage", "gone", "admin")
        manage("snapshot", f"snapshot-{snapshot}", volume_id=manage("volume", f"volume-{volume}", host=BACKEND))

    def test_images(self):
        image, raw = str(uuid.uuid4()), rig.WORK / "image.raw"
        with open(raw, "wb") as file:
            file.truncate(GIB)
            os.pwrite(file.fileno(), b"image", FAR)
        subprocess.check_call(["qemu-img", "convert", "-O", "qcow2", raw, rig.WORK / "images" / image])
        first, second, third = (new(size, imageRef=image) for size in (2, 1, 3))
        self.assertEqual(in_levee(second)["parent"], in_levee(third)["parent"])
        self.assertEqual((in_levee(first)["size"], in_levee(third)["chunks"]), (2 * GIB, 0))
        with Attachment(second, "node-2") as device:
            # Not the number of chunks: empty ones are allocated ahead of a writer, and freed in the background.
            self.assertEqual(rig.usage(f"volume-{second}")["written"], rig.BLOCK, "zeros must take no space")
            upload = act(second, "os-volume_upload_image", "in-use", image_name="up", disk_format="qcow2", force=True)
            self.assertEqual(device.read(FAR), b"image")
        subprocess.check_call(["qemu-img", "compare", "-q", raw, rig.WORK / "images" / upload["image_id"]])

    def test_backup(self):
        volume = new()
        with Attachment(volume, "node-2") as device:
            device.write(b"saved", FAR)
            trash = api.items("trash")
            backup = create("backup", volume_id=volume, force=True)
            api.wait("the temporary clone to be deleted", lambda: len(api.items("volumes")) == 1)
            self.assertEqual(api.items("trash"), trash, "the temporary clone must be purged")
            device.write(b"later", FAR)
        restored = call("POST", f"backups/{backup}/restore", {"restore": {}})["volume_id"]
        settle("backup", backup)
        self.assertEqual(read(settle("volume", restored), FAR), b"saved")
