"""Attachments when hosts fail. These need short timeouts and their own faults, so they bypass Cinder."""

import json
import os
import shutil
import signal
import unittest

import rig
from levee_cinder import attachments
from levee_cinder.api import LeveeError
from levee_cinder.volumes import Volumes, labels, users
from rig import api, levee, volumes

impatient = Volumes(*rig.ACCESS, "openstack", timeout=3)


class Hosts(unittest.TestCase):
    def setUp(self):
        self.name = self._testMethodName
        api.request("POST", "volumes", {"name": self.name, "size": 1 << 30})

    def tearDown(self):
        attachments.disconnect_all(volumes, self.name)
        api.wait("the hosts to remove their labels", lambda: not labels(volumes.get(self.name)))
        self.assertEqual([link for links in rig.LINKS.values() for link in links.glob(f"*:{self.name}")], [])
        volumes.delete(self.name, purge=True)

    def connect(self, node, mode="rw"):
        return rig.Device(attachments.connect(volumes, self.name, node, mode), node)

    def test_no_service(self):
        with self.assertRaisesRegex(LeveeError, "check that levee-cinder-host runs"):
            attachments.connect(impatient, self.name, "node-3", "rw")
        self.assertEqual(labels(volumes.get(self.name)), {})

    def test_another_user_keeps_the_volume(self):
        volumes.post(self.name, "attach", {"node": "node-3"})
        self.assertRaisesRegex(LeveeError, "not by Cinder", self.connect, "node-1")
        attachments.disconnect(volumes, self.name, "node-1", force=True)
        self.assertEqual(users(volumes.get(self.name)), ["node-3"])

    def test_read_only(self):
        self.assertRaises(OSError, self.connect("node-1", "ro").write, b"refused")
        self.assertRaisesRegex(LeveeError, "mode ro", self.connect, "node-1")

    def test_an_open_device_goes_only_by_force(self):
        device = self.connect("node-1")
        with device.open():
            with self.assertRaisesRegex(LeveeError, "has not unmapped"):
                attachments.disconnect(impatient, self.name, "node-1", force=False)
            device.write(b"still there")
            attachments.disconnect(impatient, self.name, "node-1", force=True)
            self.assertEqual(self.connect("node-2").read(), b"still there")

    def test_devices_return_after_a_crash(self):
        def process():
            return next((it["pid"] for it in levee("mapped") if it["name"].endswith(self.name)), None)

        device = self.connect("node-1")
        device.write(b"before")
        killed = process()
        os.kill(killed, signal.SIGKILL)
        rig.signal_service("node-1", signal.SIGKILL)
        api.wait("a new device", lambda: process() not in (None, killed))
        self.assertEqual(device.read(), b"before")

    def test_a_command_outlives_its_service(self):
        slow, mapping = rig.WORK / "bin/levee", rig.WORK / "mapping"
        command = f'{shutil.which("levee")} "$@"'
        slow.write_text(f'#!/bin/sh\n[ $4 = map ] || exec {command}\ntouch {mapping}; sleep 3; {command}; rm {mapping}')
        slow.chmod(0o755)
        self.addCleanup(slow.unlink)
        volumes.label(self.name, {attachments.REQUEST + "node-1": "rw"})
        api.wait("the command to begin", mapping.exists)
        rig.signal_service("node-1", signal.SIGKILL)
        attachments.disconnect(volumes, self.name, "node-1", force=False)
        self.assertFalse(mapping.exists())

    def test_evacuation(self):
        old = self.connect("node-2")
        old.write(b"before")
        process = json.loads((rig.WORK / f"node-2/run/openstack:{self.name}.json").read_text())["device"]["owner"]
        with old.open():
            os.kill(process, signal.SIGSTOP)
            rig.signal_service("node-2", signal.SIGSTOP)
            try:
                levee("down", "--kill", "node-2")
                attachments.disconnect(volumes, self.name, "node-2", force=False)
                new = self.connect("node-1")
            finally:
                os.kill(process, signal.SIGCONT)
                rig.signal_service("node-2", signal.SIGCONT)
                levee("up", "--detach")
            self.assertRaises(OSError, old.write, b"fenced")
        self.assertEqual(new.read(), b"before")
