"""Two clusters with a replicator each, joined by proxies that delay data and can drop connections."""

import queue
import socket
import threading
import time
from contextlib import ExitStack, contextmanager, suppress

HOST = "127.0.0.1"
NODE = "node-1"


class Proxy:
    """Forwards connections to a port, `delay_s` later in each direction."""

    def __init__(self, port, delay_s):
        self.port, self.delay_s, self.is_up = port, delay_s, True
        self.sockets = []
        self.listener = socket.create_server((HOST, 0))
        self.address = f"{HOST}:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with suppress(OSError):
            while True:
                near = self.listener.accept()[0]
                far = socket.socket()
                if not self.is_up or far.connect_ex((HOST, self.port)):
                    near.close()
                    far.close()
                    continue
                self.sockets += [near, far]
                for source, target in (near, far), (far, near):
                    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    pieces = queue.Queue(64)
                    threading.Thread(target=self.read, args=(source, pieces), daemon=True).start()
                    threading.Thread(target=self.write, args=(target, pieces), daemon=True).start()

    def read(self, source, pieces):
        with suppress(OSError):
            while data := source.recv(1 << 18):
                pieces.put((time.monotonic() + self.delay_s, data))
        pieces.put(None)

    @staticmethod
    def write(target, pieces):
        for due, data in iter(pieces.get, None):
            time.sleep(max(0, due - time.monotonic()))
            with suppress(OSError):
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_WR)

    def drop_connections(self):
        sockets, self.sockets = self.sockets, []
        for one in sockets:
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)
            one.close()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()
        self.drop_connections()


class Site:
    """`address` is where the other site reaches this one's replicator."""

    def __init__(self, cluster, certificates, port, delay_s):
        self.cluster, self.certificates, self.port = cluster, certificates, port
        self.levee = cluster.levee
        self.proxy = Proxy(port, delay_s)
        self.address = self.proxy.address
        self.replicator = None

    def start_replicator(self):
        options = ["--listen", f"{HOST}:{self.port}", "--advertise", self.address]
        options += ["--tls-certificates", self.certificates]
        self.replicator = self.cluster.serve("replicator", "--node", NODE, *options)
        with self.replicator.stdout as output:
            assert output.readline(), "the replicator did not start"

    def kill_replicator(self):
        if self.replicator:
            self.replicator.kill()
            self.replicator.wait()

    def group(self, name):
        return self.levee("replication", "show", name)


def set_link(sites, is_up):
    for site in sites:
        site.proxy.is_up = is_up
        if not is_up:
            site.proxy.drop_connections()


@contextmanager
def joined(clusters, ports, delay_s=0.05):
    """Yields a `Site` for each cluster, whose replicator listens on the port at the same position."""
    authority = clusters[0].directory / "pki"
    with ExitStack() as stack:
        sites = []
        for number, (cluster, port) in enumerate(zip(clusters, ports, strict=True)):
            cluster.levee("replication", "certificates", str(authority), f"site-{number}", HOST)
            site = Site(cluster, authority / f"site-{number}", port, delay_s)
            stack.callback(site.proxy.close)
            stack.callback(site.kill_replicator)
            site.start_replicator()
            sites.append(site)
        yield sites
