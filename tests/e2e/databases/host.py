"""A host that mounts volumes and can crash.

Each host has its own mount and IPC namespaces, and its own records of mapped volumes. So two hosts can map the same
name, and the mount namespace identifies all processes of a host, including those that have daemonized.
"""

import os
import signal
import subprocess
import tempfile
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from framework.commands import run, succeed
from framework.paths import BIN
from framework.wait import TIMEOUT_S, wait_until

# Other backends hold requests back when their process is killed, so an unmount would hang.
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C", "LEVEE_MAP_BACKEND": "loop"}
# `cat` keeps the namespaces until its input is closed.
BOOT = """
for directory in /run/levee-map /dev/levee; do
    mkdir -p $directory
    mount -t tmpfs -o mode=700 tmpfs $directory
done
echo ready
exec cat
"""


def rounds(default):
    return int(os.environ.get("ROUNDS") or default)


@contextmanager
def hosts():
    """Yields a function that boots a host for a node of a cluster. All hosts crash at the end."""
    if os.geteuid() != 0 or not all(os.access(path, os.W_OK) for path in ("/dev/fuse", "/dev/loop-control")):
        pytest.skip("this needs root, FUSE and loop devices")
    with ExitStack() as stack:

        def boot(cluster, node):
            # Other users may be unable to enter the source tree or $TMPDIR.
            directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="levee-e2e-", dir="/run")))
            directory.chmod(0o755)
            host = Host(cluster, node, directory)
            stack.callback(host.crash)
            return host

        yield boot


class Host:
    """`directory` holds the mount points and the logs."""

    def __init__(self, cluster, node, directory):
        self.cluster, self.node, self.directory = cluster, node, directory
        self.children, self.mounts = [], []
        command = ["unshare", "--mount", "--ipc", "sh", "-ec", BOOT]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self.holder = subprocess.Popen(command, env=ENVIRONMENT, start_new_session=True, **pipes)
        assert self.holder.stdout.readline(), "cannot create namespaces"
        self.namespace = os.readlink(f"/proc/{self.holder.pid}/ns/mnt")

    def inside(self, command):
        return ["nsenter", f"--target={self.holder.pid}", "--mount", "--ipc", *map(str, command)]

    def attempt(self, *command):
        return run(*self.inside(command), env=ENVIRONMENT)

    def run(self, *command):
        """Runs a command that must succeed, and returns its output."""
        return succeed(*self.inside(command), env=ENVIRONMENT)

    def start(self, log, *command):
        with open(self.directory / f"{log}.log", "a") as output:
            streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
            self.children.append(subprocess.Popen(self.inside(command), env=ENVIRONMENT, **streams))
        return self.children[-1]

    def log(self, name):
        return (self.directory / f"{name}.log").read_text(errors="replace")

    def levee(self, *arguments):
        def has_succeeded():
            done = self.attempt(BIN / "levee", "--dir", self.cluster.directory, *arguments)
            # On a busy machine, the host's node may count as down until its next heartbeat.
            assert done.returncode == 0 or "which is down" in done.stderr, f"levee {arguments}: {done.stderr}"
            return done.returncode == 0

        wait_until(f"levee {arguments} succeeds", has_succeeded)

    def mount(self, volume):
        self.mounts.append(self.directory / volume)
        self.levee("mount", volume, self.directory / volume, "--node", self.node)
        return self.directory / volume

    def kill_processes(self):
        """Returns how many processes it found."""
        found = 0
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):
                if int(process.name) != self.holder.pid and os.readlink(process / "ns/mnt") == self.namespace:
                    os.kill(int(process.name), signal.SIGKILL)
                    found += 1
        return found

    def crash(self):
        """Kills all processes, and then removes the dead devices, so that the page cache is never written."""
        if self.holder.returncode is not None:
            return
        # This closes the holder's input, which drops the remaining mounts.
        with self.holder:
            wait_until("the host's processes end", lambda: not self.kill_processes())
            # The kernel removes a device that is in use after its unmount.
            for link in Path(f"/proc/{self.holder.pid}/root/dev/levee").iterdir():
                self.attempt("losetup", "--detach", link.readlink())
            for child in self.children:
                child.wait(TIMEOUT_S)
            for mount in self.mounts:
                self.attempt("umount", mount)
