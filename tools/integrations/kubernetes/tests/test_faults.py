"""The rules hold while the driver, the processes of devices and the daemons are killed."""

import fcntl
import itertools
import os
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from plugin import block, retried, until
from rules import NAMES, Rules, clone, controller, create, free_space, levee, mapping, node, other_node
from rules import driver, read, run, write

KILLS = int(os.environ.get("KILLS", 1))


def interrupted(call, plugin, within_s):
    """Kills the driver at some point of a call, and repeats the call."""
    with ThreadPoolExecutor() as pool:
        pool.submit(call)
        time.sleep(random.uniform(0, within_s))
        plugin.kill()
    plugin.start()
    return retried(call)


def has_no_device(use):
    return not (mapping(use.id) or {}).get("pid")


class Faults(Rules):
    def test_restart(self):
        """Probe: “Such actions MAY include … Restarting the plugin container” Pods do not notice that."""
        files, device = self.use().begin(), self.use(capability=block()).begin()
        before = levee("mapped")
        node.kill()
        write(files.path / "file", b"data")
        write(device.path, b"data")
        node.start()
        files.begin()
        device.begin()
        self.assertEqual(levee("mapped"), before)
        files.end()
        self.assertEqual(read(files.begin().path / "file", 4), b"data")

    def test_interrupted_calls(self):
        """NodeStageVolume: “If this RPC failed, or the CO does not know if it failed or not, it MAY choose to call
        NodeStageVolume again”"""
        for _ in range(KILLS):
            use, name = self.use(), next(NAMES)
            interrupted(use.attach, controller, 0.05)
            interrupted(use.stage, node, 3)
            interrupted(use.publish, node, 0.1)
            write(use.path / "file", b"data")
            child = self.use(interrupted(lambda: clone(use.id, name=name), controller, 0.1))
            interrupted(use.unpublish, node, 0.01)
            interrupted(use.unstage, node, 0.1)
            interrupted(use.detach, controller, 0.02)
            controller.DeleteVolume(volume_id=use.id)
            self.assertEqual(read(child.begin().path / "file", 4), b"data")
            child.end()
            self.assertEqual(levee("mapped"), [])
            free_space()

    def test_overtaken_calls(self):
        """CreateSnapshot: “This operation MUST be idempotent.” The request of a killed driver may still be under way
        when its successor repeats it; here, two drivers send it at once."""
        drivers, source = (controller, driver("rival", "--mode=controller")), create().volume_id
        self.addCleanup(drivers[1].kill)
        with ThreadPoolExecutor() as pool:
            for name in itertools.islice(NAMES, 10):
                one, other = pool.map(lambda via: via.CreateSnapshot(source_volume_id=source, name=name), drivers)
                self.assertEqual(one, other)
                one, other = pool.map(lambda via: create(name, via=via), drivers)
                self.assertEqual(one, other)

    def test_dead_device(self):
        """NodePublishVolume: “SP MUST ensure the CO can use the published volume as described. Otherwise SP MUST
        return the appropriate gRPC error code.”"""
        use = self.use().begin()
        write(use.path / "file", b"data")
        os.kill(mapping(use.id)["pid"], signal.SIGKILL)
        until(lambda: has_no_device(use))
        self.fails("FAILED_PRECONDITION", use.publish)
        use.unpublish()
        use.publish()
        self.assertEqual(read(use.path / "file", 4), b"data")

    def test_fencing(self):
        """ControllerUnpublishVolume: “The Plugin SHOULD perform the work that is necessary for making the volume
        ready to be consumed by a different node.” Kubernetes does not unstage it on a node that it has given up."""
        volume = create()
        old, new = self.use(volume).begin(), self.use(volume, on=other_node)
        write(old.path / "file", b"data")
        old.detach()
        self.fails("FAILED_PRECONDITION", old.stage)
        until(lambda: has_no_device(old))
        old.attach()
        self.fails("FAILED_PRECONDITION", old.publish)
        self.assertRaises(OSError, write, old.path / "file", b"late")
        old.unpublish()
        old.publish()
        # Without the driver, the device notices by itself that another node has the volume.
        node.kill()
        try:
            old.detach()
            new.attach()
            until(lambda: has_no_device(old))
        finally:
            node.start()
        retried(old.end)
        self.assertEqual(read(new.begin().path / "file", 4), b"data")

    def test_detached_while_staging(self):
        """ControllerUnpublishVolume: “the SP MUST unpublish the volume from the specified node.” A late call on that
        node does not take it back."""
        use = self.use(capability=block())
        use.attach()
        os.makedirs("/run/levee-mount", exist_ok=True)
        with ThreadPoolExecutor() as pool, open(f"/run/levee-mount/{use.id}", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            staging = pool.submit(use.stage)
            until(Path(f"/run/levee-csi/{use.id}.json").exists)
            self.fails("ABORTED", use.unstage)
            use.detach()
        self.assertTrue(staging.exception())
        self.assertIsNone(levee("volume", "show", use.id).get("attachment"))

    def test_dead_daemons(self):
        """CreateVolume: “the CO MAY call CreateVolume again, with the same name, to ensure the volume exists”"""
        use = self.use().begin()
        for _ in range(KILLS):
            [leader] = [line.split()[0] for line in run("levee", "meta", "list").splitlines() if " leader" in line]
            victims, name, data = ("node-3", f"meta-{leader}"), next(NAMES), os.urandom(8)
            levee("down", "--kill", *victims)
            try:
                write(use.path / "file", data)
                child = self.use(retried(lambda: clone(use.id, name=name)))
                self.assertEqual(read(retried(child.begin).path / "file", 8), data)
                child.end()
            finally:
                levee("up", "--detach", *victims)
            free_space()
