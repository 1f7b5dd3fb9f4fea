"""The cluster and the two hosts that tests/e2e/integrations/cinder-test has started."""

import contextlib
import itertools
import json
import mmap
import os
import signal
import subprocess
from pathlib import Path

from levee_cinder.volumes import Volumes

WORK = Path(os.environ["WORK"])
ACCESS = os.environ["LEVEE_CLUSTER"].split(","), os.environ["LEVEE_TOKEN_FILE"], os.environ["LEVEE_CA_FILE"]
LINKS = {"node-1": Path("/dev/levee"), "node-2": WORK / "node-2/dev", "site-b": WORK / "site-b/dev"}
BLOCK = 4096

volumes = Volumes(*ACCESS, "openstack", timeout=180)
api = volumes.api


def levee(*arguments):
    return json.loads(subprocess.check_output(["levee", "--json", "--dir", os.environ["CLUSTER_DIR"], *arguments]))


def usage(name):
    """Of an attached volume. It is unknown while the volume's node restarts."""
    return api.wait(f"the usage of {name}", lambda: levee("volume", "show", f"openstack:{name}")["usage"])


def signal_service(node, number):
    with contextlib.suppress(ProcessLookupError):
        os.kill(int((WORK / f"{node}.pid").read_text()), number)


def kill_until(stop, seconds):
    """Returns the number of rounds."""
    for number in itertools.count():
        if stop.wait(seconds):
            return number
        leader = api.wait("a leader", lambda: api.request("GET", "cluster").get("leader"))
        levee("down", "--kill", f"meta-{leader}", f"node-{number % 3 + 1}")
        signal_service(f"node-{number % 2 + 1}", signal.SIGKILL)
        stop.wait(1)
        levee("up", "--detach")


class Device:
    """A device on a node's host. It bypasses the page cache, as Nova's guests do."""

    def __init__(self, path, node="node-1"):
        self.path = LINKS[node] / Path(path).relative_to("/dev/levee")

    def open(self, mode="rb"):
        return open(self.path, mode, buffering=0, opener=lambda path, flags: os.open(path, flags | os.O_DIRECT))

    def size(self):
        with self.open() as file:
            return file.seek(0, os.SEEK_END)

    def read(self, offset=0):
        with self.open() as file, mmap.mmap(-1, BLOCK) as block:
            os.preadv(file.fileno(), [block], offset)
            return block[:].rstrip(b"\0")

    def write(self, data, offset=0):
        with self.open("r+b") as file, mmap.mmap(-1, BLOCK) as block:
            block.write(data)
            os.pwrite(file.fileno(), block, offset)
