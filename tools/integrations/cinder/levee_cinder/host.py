"""`levee-cinder-host`: maps the volumes that the driver requests for this host's node, and unmaps them again.

It has no state of its own, and each device has its own process, so it may be killed at any time. It never touches a
volume without a label for its node, and never removes a working device that is in use.
"""

from __future__ import annotations

import argparse
import concurrent.futures
import fcntl
import json
import logging
import os
import re
import socket
import subprocess
import sys
import time

from .api import Client, LeveeError, attempts
from .attachments import FAILED, MAPPED, REQUEST, STATUS, WORKING, node_of
from .volumes import Volumes, is_standby, labels, resource, users

WORKERS = 16
API_SECONDS = 30
BOOT_SECONDS = 300
COMMAND_SECONDS = 180
RETRY_SECONDS = 2
# The death of a device's process changes nothing in the cluster, so all volumes are checked this often.
RESCAN_SECONDS = 60
IDLE_WATCH_MS, BUSY_WATCH_MS = 10_000, 200
MAX_LABEL = 128

HELP = """\
Maps the Levee volumes that Cinder attaches to this host. It needs root, `levee`, and a storage daemon on this host.

It reads LEVEE_CLUSTER, LEVEE_PROJECT (default: openstack), LEVEE_TOKEN_FILE and LEVEE_CA_FILE from the environment.

Example:
  set -a; . /etc/levee/cinder-host.env; levee-cinder-host --node compute-1"""


class Host:
    def __init__(self, volumes, node):
        self.volumes, self.node = volumes, node
        self.request, self.status = REQUEST + node, STATUS + node
        # Commands inherit this lock. So none that a killed predecessor has started can map a volume unnoticed.
        self.lock = os.open(f"/run/levee-cinder-{volumes.api.project}-{node}.lock", os.O_CREAT, 0o600)

    def run(self):
        logging.info("waiting for other instances of this service to end")
        fcntl.flock(self.lock, fcntl.LOCK_EX)
        logging.info("mapping volumes of project %s on %s", self.volumes.api.project, self.node)
        api, workers = self.volumes.api, concurrent.futures.ThreadPoolExecutor(WORKERS)
        concurrent.futures.wait([workers.submit(self.try_reconcile, name) for name in self.labelled()])
        notify_ready()
        # When each volume is to be looked at, and those that a worker has.
        due, running = {}, {}
        revision, rescan = None, 0
        while True:
            try:
                wait_ms = BUSY_WATCH_MS if due or running else IDLE_WATCH_MS
                news = api.request("GET", "watch", after=revision, wait_ms=wait_ms, kinds="volume")
                due.update((change["name"], 0) for change in news["changes"])
                if news["reset"] or time.monotonic() >= rescan:
                    due.update(dict.fromkeys(self.labelled(), 0))
                    rescan = time.monotonic() + RESCAN_SECONDS
                revision = news["revision"]
            except LeveeError as error:
                logging.warning("cannot watch the volumes: %s", error)
                time.sleep(RETRY_SECONDS)
            for name in [name for name, work in running.items() if work.done()]:
                if not running.pop(name).result():
                    # A failed attempt changes the volume too, which must not start the next one at once.
                    due[name] = time.monotonic() + RETRY_SECONDS
            for name in [name for name, when in due.items() if when <= time.monotonic() and name not in running]:
                del due[name]
                running[name] = workers.submit(self.try_reconcile, name)

    def labelled(self):
        keys = (self.request, self.status)
        return {volume["name"] for key in keys for volume in self.volumes.api.items("volumes", label=key)}

    def try_reconcile(self, name):
        """Returns False if it has to be tried again."""
        try:
            self.reconcile(name)
        except LeveeError as error:
            logging.warning("%s: %s", name, error)
            return False
        return True

    def reconcile(self, name):
        volume = self.volumes.api.find(resource(name)) or {}
        if is_standby(volume):
            # Its labels are copies of the primary's, where a node may have this one's name.
            if self.status in labels(volume) and self.mapping(name):
                self.levee("unmap", name, "--force")
            return
        if self.status not in labels(volume):
            if self.request not in labels(volume):
                return
            # The response tells whether the request has been withdrawn in between.
            volume = self.volumes.label(name, {self.status: WORKING})
        before = labels(volume)[self.status]
        try:
            status = self.adjust_device(volume)
        except LeveeError as error:
            if not before.startswith(FAILED):
                reason = re.sub(r"[^A-Za-z0-9.-]+", "_", str(error))
                self.volumes.label(name, {self.status: (FAILED + reason)[:MAX_LABEL]})
            raise
        if status != before:
            self.volumes.label(name, {self.status: status})
            logging.info("%s: %s", name, status or "unmapped")

    def adjust_device(self, volume):
        """Returns the new status."""
        name, mode = volume["name"], labels(volume).get(self.request)
        mapping = self.mapping(name)
        if mode is None:
            if mapping:
                # Requests to a device that was cut off would wait forever, and keep it open.
                self.levee("unmap", name, *([] if self.node in users(volume) else ["--force"]))
            return None
        if users(volume) and self.node not in users(volume):
            # It has migrated, and must not be taken back. The request is about to be withdrawn.
            return FAILED + "attached_to_another_node"
        if not mapping or mapping["pid"] is None:
            self.levee("map", name, "--node", self.node, *(["--read-only"] if mode == "ro" else []))
        return MAPPED

    def mapping(self, name: str) -> dict | None:
        return next((it for it in self.levee("mapped") if it["name"] == self.volumes.full_name(name)), None)

    def levee(self, *arguments):
        command = ["levee", "--json", "--project", self.volumes.api.project, *arguments]
        try:
            done = subprocess.run(command, capture_output=True, timeout=COMMAND_SECONDS, pass_fds=[self.lock])
        except (OSError, subprocess.TimeoutExpired) as error:
            raise LeveeError("internal", f"cannot run levee: {error}") from None
        if done.returncode != 0:
            raise LeveeError("internal", done.stderr.decode(errors="replace").strip() or "levee was killed")
        return json.loads(done.stdout)


def wait_for_cluster(api: Client, host: str) -> None:
    """Under systemd, waits for the meta servers and this host's storage daemon: Nova resumes its guests only once."""
    if not os.environ.get("NOTIFY_SOCKET"):
        return
    logging.info("waiting for the meta servers and this host's storage daemon")
    for _ in attempts(BOOT_SECONDS):
        try:
            name = node_of(api, host)
            if any(node["name"] == name and node["state"] == "up" for node in api.items("nodes")):
                return
        except LeveeError as error:
            if error.kind != "unavailable":
                raise
    logging.warning("no longer waiting for the meta servers and the storage daemon")


def notify_ready():
    """Lets systemd start the guests, whose devices are back."""
    address = os.environ.get("NOTIFY_SOCKET")
    if address:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.sendto(b"READY=1", re.sub("^@", "\0", address))


def main():
    setting = os.environ.get
    parser = argparse.ArgumentParser(description=HELP, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--node", help="this host's node [default: $LEVEE_NODE, else the host's name]")
    node = parser.parse_args().node or setting("LEVEE_NODE") or socket.gethostname()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    if os.geteuid() != 0:
        sys.exit("levee-cinder-host: only root can manage block devices: use sudo")
    if not setting("LEVEE_CLUSTER"):
        sys.exit("levee-cinder-host: LEVEE_CLUSTER is not set: give it the meta servers' URLs, separated by commas")
    try:
        urls, project = setting("LEVEE_CLUSTER").split(","), setting("LEVEE_PROJECT") or "openstack"
        volumes = Volumes(urls, setting("LEVEE_TOKEN_FILE"), setting("LEVEE_CA_FILE"), project, API_SECONDS)
        wait_for_cluster(volumes.api, node)
        host = Host(volumes, node_of(volumes.api, node))
        # This fails early without the program.
        host.levee("mapped")
        host.run()
    except (LeveeError, OSError) as error:
        sys.exit(f"levee-cinder-host: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
