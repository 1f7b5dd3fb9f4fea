"""A cluster with an iSCSI target on each node, and a floating address in front of them."""

import os
import select
import signal
import socket
import subprocess
import threading
from contextlib import ExitStack, contextmanager, suppress

import pytest
from framework.paths import BIN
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
        self.processes, self.daemons = {}, {}

    def start_target(self, node):
        environment = {name: value for name, value in os.environ.items() if not name.startswith("LEVEE_")}
        command = ["ip", "netns", "exec", self.network.namespace(node), BIN / "levee", "--dir", self.directory]
        command += ["target", "--node", node, "--listen", f"{HOSTS[node]}:{PORT}"]
        with open(self.directory / "log" / f"target-{node}.log", "a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": log}
            self.processes[node] = subprocess.Popen(command, env=environment, **streams)
        with self.processes[node].stdout as output:
            assert output.readline(), f"the target of {node} did not start"

    def kill_target(self, node):
        process = self.processes.pop(node)
        process.kill()
        process.wait()

    @contextmanager
    def frozen(self, node):
        self.processes[node].send_signal(signal.SIGSTOP)
        yield
        self.processes[node].send_signal(signal.SIGCONT)

    def start_daemons(self):
        self.daemons = {node["name"]: node["pid"] for node in self.levee("up", "--detach")["nodes"]}

    def kill_daemon(self, node):
        """Returns when it has ended, because `levee up` would not replace it before."""
        with open(os.pidfd_open(self.daemons.pop(node))) as process:
            signal.pidfd_send_signal(process.fileno(), signal.SIGKILL)
            select.select([process], [], [])

    def kill_node(self, node):
        self.kill_daemon(node)
        self.kill_target(node)

    def start_all(self):
        """Starts what was killed. A target must not have ended for another reason."""
        self.start_daemons()
        for node in HOSTS:
            if node not in self.processes:
                self.start_target(node)
            assert self.processes[node].poll() is None, f"the target of {node} has ended"

    def serving_node(self):
        return wait_until("the volume is attached", lambda: self.volume()["attachment"])["node_name"]

    def volume(self):
        return self.levee("volume", "show", VOLUME)

    def wait_until_healthy(self):
        def is_healthy():
            volume = self.volume()
            report = (volume["attachment"] or {}).get("report")
            is_complete = report and report["healthy_chunks"] == volume["chunks"]
            return is_complete and all(node["state"] == "up" for node in self.levee("node", "list"))

        wait_until("all copies are up to date", is_healthy)

    def print_logs(self):
        for log in sorted((self.directory / "log").glob("*.log")):
            print(f"The end of {log.name}:", *log.read_text(errors="replace").splitlines()[-15:], sep="\n")

    def close(self):
        for node in list(self.processes):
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
