"""What the rules share. A rule's docstring quotes its section and sentence of the CSI specification 1.12."""

import itertools
import json
import os
import re
import subprocess
import unittest

import grpc
from plugin import CGROUP, CLUSTER, Plugin, Use, block, mounted

MIB = 1 << 20
NAMES = (f"pvc-{number}" for number in itertools.count())
KEY = "topology.csi.levee/"


def run(*command):
    return subprocess.run(command, check=True, text=True, stdout=subprocess.PIPE).stdout


def levee(*args):
    return json.loads(run("levee", "--dir", CLUSTER, "--yes", "--json", *args))


def driver(name, *options, prefix=(), **env):
    return Plugin(name, [*prefix, "levee", "csi", f"--map-cgroup={CGROUP}/maps", *options], {**os.environ, **env})


levee("trash", "retention", "0")
controller = driver("controller", "--mode=controller")
node = driver("node-1", "--mode=node", "--node=node-1")
other_node = driver("node-2", "--mode=node", "--node=node-2")


def create(name=None, size=32 * MIB, via=controller, **fields):
    defaults = dict(capacity_range={"required_bytes": size}, volume_capabilities=[block()])
    return via.CreateVolume(name=name or next(NAMES), **{**defaults, **fields}).volume


def clone(source, **fields):
    """Creates a volume from a snapshot or a volume, by its id."""
    kind = "snapshot" if "@" in source else "volume"
    return create(volume_content_source={kind: {f"{kind}_id": source}}, **fields)


def snapshot(volume_id, name=None):
    return controller.CreateSnapshot(source_volume_id=volume_id, name=name or next(NAMES)).snapshot


def expand(volume_id, size):
    return controller.ControllerExpandVolume(volume_id=volume_id, capacity_range={"required_bytes": size})


def mapping(volume_id):
    return next((found for found in levee("mapped") if found["name"] == volume_id), None)


def free_space():
    """Deletes the volumes that were written to, unless they are in use."""
    published = {entry.volume.volume_id for entry in controller.ListVolumes().entries if entry.status.ListFields()}
    for name in {volume["name"] for volume in levee("volume", "list") if volume["chunks"]} - published:
        for entry in controller.ListSnapshots(source_volume_id=name).entries:
            levee("snapshot", "delete", entry.snapshot.snapshot_id)
        levee("volume", "delete", "--purge", name)


def write(path, data):
    with open(path, "wb", buffering=0) as file:
        file.write(data)
        os.fsync(file.fileno())


def read(path, length):
    with open(path, "rb") as file:
        return file.read(length)


class Rules(unittest.TestCase):
    def setUp(self):
        self.assertRegex(self._testMethodDoc or "", re.compile(r"[\w ]+: “.+”", re.S), "a rule needs its sentence")
        self.addCleanup(free_space)

    def fails(self, code, call, *args, **fields):
        """Returns the message, which the section "Error Scheme" requires."""
        with self.assertRaises(grpc.RpcError) as caught:
            call(*args, **fields)
        self.assertEqual(caught.exception.code().name, code, caught.exception.details())
        self.assertTrue(caught.exception.details())
        return caught.exception.details()

    def use(self, volume=None, capability=mounted(), on=node):
        use = Use(controller, on, volume or create(), capability)
        self.addCleanup(use.end)
        return use
