"""A cluster with an iSCSI target on each node, and a floating address in front of them."""

import os
import signal
import socket
import threading
from contextlib import ExitStack, contextmanager, suppress

import pytest
from framework.targets import Target
from framework.wait import wait_until
from guest_iscsi import guests
from guest_iscsi.network import FLOATING_HOST, HOSTS, own_network

PORT = 3260
FLOATING_PORTAL = f"{FLOATING_HOST}:{PORT}"
VOLUME = "disk"


class FloatingAddress:
    """Forwards each connection to the next live portal in turn, so that some logins are redirected."""

    def __init__(self):
        self.turn = 0
        self.listener = socket.create_server((FLOATING_HOST, PORT))
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with suppress(OSError):
            while True:
                near = self.listener.accept()[0]
                if far := self.connect():
                    threading.Thread(target=self.forward, args=(near, far), daemon=True).start()
                else:
                    near.close()

    def connect(self):
        hosts = list(HOSTS.values())
        for _ in hosts:
            self.turn += 1
            with suppress(OSError):
                return socket.create_connection((hosts[self.turn % len(hosts)], PORT))
        return None

    def forward(self, near, far):
        with near, far:
            responses = threading.Thread(target=self.copy, args=(far, near), daemon=True)
            responses.start()
            self.copy(near, far)
            responses.join()

    @staticmethod
    def copy(source, target):
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 18):
                target.sendall(data)
        # This also ends the opposite direction.
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class Targets:
    def __init__(self, cluster, network):
        self.levee, self.directory, self.network = cluster.levee, cluster.directory, network
        self.cluster, self.targets = cluster, {}

    def start_target(self, node):
        wrapper = ["ip", "netns", "exec", self.network.namespace(node)]
        self.targets[node] = Target(self.cluster, node, f"{HOSTS[node]}:{PORT}", wrapper)
        self.targets[node].start()

    def kill_target(self, node):
        self.targets.pop(node).kill()

    @contextmanager
    def frozen(self, node):
        self.targets[node].process.send_signal(signal.SIGSTOP)
        yield
        self.targets[node].process.send_signal(signal.SIGCONT)

    def start_daemons(self):
        self.levee("up", "--detach")

    def kill_daemon(self, node):
        self.cluster.kill(node)

    def kill_node(self, node):
        self.kill_daemon(node)
        self.kill_target(node)

    def start_all(self):
        """Starts what was killed. A target must not have ended for another reason."""
        self.start_daemons()
        for node in HOSTS:
            if node not in self.targets:
                self.start_target(node)
            assert self.targets[node].process.poll() is None, f"the target of {node} has ended"

    def serving_node(self):
        return wait_until("the volume is attached", lambda: self.volume()["attachment"])["node_name"]

    def volume(self):
        return self.levee("volume", "show", VOLUME)

    def wait_until_healthy(self):
        wait_until("all copies are up to date", lambda: self.cluster.is_healthy(VOLUME))

    def print_logs(self):
        for log in sorted((self.directory / "log").glob("*.log")):
            print(f"The end of {log.name}:", *log.read_text(errors="replace").splitlines()[-15:], sep="\n")

    def close(self):
        for node in list(self.targets):
            self.kill_target(node)


@contextmanager
def running(cluster, size):
    """Yields the `Targets` of a new cluster, which has a volume of that size. `cluster` is the fixture."""
    if os.geteuid() != 0:
        pytest.skip("this needs root")
    guests.prepare()
    with ExitStack() as stack:
        network = stack.enter_context(own_network())
        started = cluster("--nodes", str(len(HOSTS)), "--disk-size", "4G", "--network", network.option)
        targets = Targets(started, network)
        stack.callback(targets.close)
        stack.callback(FloatingAddress().close)
        try:
            targets.levee("volume", "create", VOLUME, "--size", size)
            targets.start_all()
            yield targets
        except Exception:
            targets.print_logs()
            raise
