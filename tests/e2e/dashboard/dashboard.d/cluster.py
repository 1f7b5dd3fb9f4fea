"""A small cluster of real daemons on this machine."""

import os
import signal
import subprocess
from pathlib import Path

from framework.cluster import cluster_up
from framework.wait import TIMEOUT_S
from shared import check


class Cluster:
    """Nodes and a meta server in a folder of their own; gone when left."""

    def __init__(self, programs, folder, port, *options):
        self.programs = programs
        self.folder = folder
        self.port = port
        self.options = options

    def levee(self, *arguments):
        done = subprocess.run(
            [self.programs / "levee", "--dir", self.folder, *arguments], capture_output=True, text=True, timeout=TIMEOUT_S,
            check=False)
        check(done.returncode == 0, f"levee {' '.join(arguments)}: {done.stderr.strip()}")
        return done.stdout

    def token(self, name, role, *options):
        return self.levee("token", "create", name, "--role", role, *options).strip()

    def __enter__(self):
        try:
            cluster_up(self.levee, self.port, *self.options, "--disk-size", "1G")
        except BaseException:
            self.kill("")
            raise
        return self

    def __exit__(self, *_):
        self.kill("")

    def kill(self, name):
        """Kills the daemons whose --dir is this one in the cluster's folder; without a name all."""
        for entry in Path("/proc").iterdir():
            if entry.name.isdigit():
                try:
                    words = (entry / "cmdline").read_bytes().split(b"\0")
                except OSError:
                    continue
                program = words[0].rsplit(b"/", 1)[-1]
                folder = f"{self.folder}/{name}".encode()
                if program.startswith(b"levee-") and any(w == folder if name else w.startswith(folder) for w in words):
                    os.kill(int(entry.name), signal.SIGKILL)
