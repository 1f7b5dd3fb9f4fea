"""A cluster of real daemons, driven through the `levee` command."""

import json
import os
import select
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from framework.commands import clean_environment, succeed
from framework.paths import BIN, TARGET


class Cluster:
    def __init__(self, directory: Path, port: int) -> None:
        self.directory, self.port = directory, port

    def output(self, *arguments: str) -> str:
        """Runs a command that must succeed, and returns what it prints."""
        return succeed(BIN / "levee", "--dir", self.directory, "--yes", *arguments, env=clean_environment())

    def levee(self, *arguments):
        """Runs a command that must succeed, and returns its JSON document."""
        return json.loads(self.output("--json", *arguments))

    def serve(self, *arguments: str, wrapper: Sequence[str] = (), log: IO[str] | None = None) -> subprocess.Popen:
        """Starts a service. It prints a line on `stdout` once it is ready."""
        command = [*wrapper, BIN / "levee", "--dir", self.directory, *arguments]
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": log}
        return subprocess.Popen(command, env=clean_environment(), **streams)

    def pid(self, daemon: str) -> int:
        pid = json.loads((self.directory / f"pid/{daemon}.json").read_text())["pid"]
        assert str(self.directory / daemon) in Path(f"/proc/{pid}/cmdline").read_text()
        return pid

    def kill(self, daemon: str) -> None:
        """Returns when it has ended, because `levee up` would not replace it before."""
        with open(os.pidfd_open(self.pid(daemon))) as process:
            signal.pidfd_send_signal(process.fileno(), signal.SIGKILL)
            select.select([process], [], [])

    def is_healthy(self, name: str) -> bool:
        """Whether all nodes are up, and all copies of this attached volume are up to date."""
        volume = self.levee("volume", "show", name)
        report = (volume["attachment"] or {}).get("report") or {}
        is_complete = report.get("healthy_chunks") == volume["chunks"]
        return is_complete and all(node["state"] == "up" for node in self.levee("node", "list"))

    def destroy(self):
        if (self.directory / "cluster.json").exists():
            self.levee("down", "--kill")


@contextmanager
def cluster_up(port: int, *options: str) -> Iterator[Cluster]:
    """Yields a new cluster with options of `levee up`, and destroys it afterwards."""
    # Not the system's temporary directory, which may not support direct I/O.
    with tempfile.TemporaryDirectory(prefix="e2e-", dir=TARGET) as directory:
        cluster = Cluster(Path(directory), port)
        try:
            cluster.levee("up", "--detach", "--base-port", str(port), *options)
            yield cluster
        finally:
            cluster.destroy()
