"""A cluster of real daemons, driven through the `levee` command."""

import json
import os
import subprocess

from framework.paths import BIN
from framework.wait import TIMEOUT_S


def cluster_up(levee, port, *options):
    """Starts a new cluster with options of `levee up`. `levee` is the function that runs its commands."""
    levee("up", "--detach", "--base-port", str(port), *options)


class Cluster:
    def __init__(self, directory):
        self.directory = directory

    def levee(self, *arguments):
        """Runs a command that must succeed, and returns its JSON document."""
        # The caller's settings are for another cluster.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("LEVEE_")}
        command = [BIN / "levee", "--dir", self.directory, "--json", "--yes", *arguments]
        done = subprocess.run(command, check=False, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, f"levee {' '.join(arguments)}: {done.stderr}"
        return json.loads(done.stdout)

    def destroy(self):
        if (self.directory / "cluster.json").exists():
            self.levee("down", "--kill")
