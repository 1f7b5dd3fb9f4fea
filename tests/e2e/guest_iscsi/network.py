"""A private network in which each daemon has a namespace, so that a node can be cut off from the others.

Guests must reach the portals that redirects name, so those cannot be loopback addresses. The test itself moves into a
namespace with the bridge, to which QEMU's user-mode network connects guests.
"""

import ctypes
import os
from contextlib import ExitStack, contextmanager

import pytest
from framework.network import add_bridge, connect, ip

SUBNET = "192.0.2"
HOSTS = {f"node-{number}": f"{SUBNET}.{number}" for number in (1, 2, 3)}
# `levee up --network` expects these addresses.
DAEMONS = HOSTS | {"meta-1": f"{SUBNET}.201"}
FLOATING_HOST = f"{SUBNET}.100"
CLONE_NEWNET = 0x40000000


class Network:
    def __init__(self):
        # The fault runner removes namespaces with such names once their process is gone.
        self.prefix = f"lvf{os.getpid()}"
        self.option = f"{self.prefix}={SUBNET}"

    def namespace(self, daemon):
        return f"{self.prefix}-{daemon}"

    @contextmanager
    def cut_off(self, node):
        """Drops all packets between the node and the other daemons. Guests still reach it."""

        def rules(action):
            for other in DAEMONS.keys() - {node}:
                for sender, receiver in (node, other), (other, node):
                    # A route that fails would tell the sender at once, which a dead switch does not.
                    entry = ["lladdr", "02:00:00:00:00:01"] if action == "replace" else []
                    ip("-n", self.namespace(sender), "neighbour", action, DAEMONS[receiver], *entry, "dev", "eth0")

        rules("replace")
        try:
            yield
        finally:
            rules("delete")


@contextmanager
def own_network():
    """Moves this thread, and the threads and processes that it starts, into the namespace of a new `Network`."""
    libc, network = ctypes.CDLL(None, use_errno=True), Network()
    with open("/proc/thread-self/ns/net") as original, ExitStack() as stack:
        if libc.unshare(CLONE_NEWNET) != 0:
            pytest.skip(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
        try:
            ip("link", "set", "dev", "lo", "up")
            add_bridge("bridge", f"{SUBNET}.254", FLOATING_HOST)
            for daemon, address in DAEMONS.items():
                ip("netns", "add", network.namespace(daemon))
                stack.callback(ip, "netns", "delete", network.namespace(daemon))
                connect(network.namespace(daemon), address, daemon, "bridge")
            yield network
        finally:
            assert libc.setns(original.fileno(), CLONE_NEWNET) == 0, os.strerror(ctypes.get_errno())
