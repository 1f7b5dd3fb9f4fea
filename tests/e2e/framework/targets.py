"""The iSCSI targets of a cluster's nodes."""

import os
import subprocess
from contextlib import ExitStack, contextmanager

from framework.paths import BIN


class Target:
    def __init__(self, cluster, node, portal):
        self.cluster, self.node, self.portal = cluster, node, portal
        self.log = cluster.directory / f"target-{node}.log"
        self.process = None

    def start(self):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("LEVEE_")}
        command = [BIN / "levee", "--dir", self.cluster.directory, "target", "--node", self.node]
        command += ["--listen", self.portal]
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=log)
        with self.process.stdout as output:
            assert output.readline(), f"the target did not start: {self.log.read_text()}"

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()


@contextmanager
def running(cluster, portals):
    """Yields a `Target` for each portal, on node-1 and the following ones. None of them may panic."""
    with ExitStack() as stack:
        targets = [Target(cluster, f"node-{number}", portal) for number, portal in enumerate(portals, 1)]
        for target in targets:
            stack.callback(target.kill)
            target.start()
        try:
            yield targets
        finally:
            logs = "".join(target.log.read_text() for target in targets)
            print(logs, end="")
        assert "panicked" not in logs
