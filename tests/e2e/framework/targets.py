"""The iSCSI targets of a cluster's nodes."""

from contextlib import ExitStack, contextmanager


class Target:
    def __init__(self, cluster, node, portal, wrapper=(), options=()):
        self.cluster, self.node, self.portal, self.wrapper = cluster, node, portal, wrapper
        self.options = options
        self.log = cluster.directory / f"log/target-{node}.log"
        self.process = None

    def start(self):
        with self.log.open("a") as log:
            options = ["--node", self.node, "--listen", self.portal, *self.options]
            self.process = self.cluster.serve("target", *options, wrapper=self.wrapper, log=log)
        with self.process.stdout as output:
            assert output.readline(), f"the target did not start: {self.log.read_text()}"

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()


@contextmanager
def running(cluster, portals, *options):
    """Yields a `Target` for each portal, on node-1 and the following ones. None of them may panic."""
    with ExitStack() as stack:
        targets = [Target(cluster, f"node-{n}", portal, options=options) for n, portal in enumerate(portals, 1)]
        for target in targets:
            stack.callback(target.kill)
            target.start()
        try:
            yield targets
        finally:
            logs = "".join(target.log.read_text() for target in targets)
            print(logs, end="")
        assert "panicked" not in logs
