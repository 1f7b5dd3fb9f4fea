"""A whole import runs between the checks of a command and its first write."""

import os
import select
import socket
import socketserver
import subprocess
import threading
from contextlib import contextmanager, suppress

import pytest
from framework.commands import clean_environment
from framework.disks import content_of, store
from framework.paths import BIN

MIB = 1 << 20
ONE_NODE = ("--nodes", "1", "--disk-size", "2G", "--insecure")


@contextmanager
def relay(port, overtake):
    """Yields a URL of the meta server. `overtake` runs before the first request to begin an import is passed on."""
    pending, lock = [overtake], threading.Lock()

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with suppress(ConnectionError), socket.create_connection(("127.0.0.1", port)) as server:
                peers = {self.request: server, server: self.request}
                while data := (source := select.select(list(peers), [], [])[0][0]).recv(1 << 16):
                    with lock:
                        if b"/job?replaces" in data and pending:
                            pending.pop()()
                    peers[source].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def levee(one, *arguments, stream=b""):
    command = [BIN / "levee", "--dir", one.directory, "--yes", *arguments]
    return subprocess.run(command, input=stream, capture_output=True, env=clean_environment(), check=False)


def check_refused(one, *arguments, stream=b""):
    other = os.urandom(2 * MIB)
    with relay(one.port, lambda: store(one, "v", other)) as url:
        done = levee(one, "--cluster", url, *arguments, stream=stream)
    assert done.returncode == 1 and b"meanwhile" in done.stderr, done.stderr
    assert content_of(one, "v") == other


def first_snapshot_and_difference(one):
    """Gives the volume v the first of two snapshots, and returns the stream that leads to the second."""
    for name in ("source", "v"):
        one.levee("volume", "create", name, "--size", "2M", "--copies", "1")
    for snapshot in ("source@1", "source@2"):
        store(one, "source", os.urandom(2 * MIB))
        one.levee("snapshot", "create", snapshot)
    levee(one, "snapshot", "import-diff", "v", stream=levee(one, "snapshot", "export-diff", "source@1").stdout)
    return levee(one, "snapshot", "export-diff", "source@1", "source@2").stdout


@pytest.mark.fast
@pytest.mark.parametrize("kind", ["volume", "image"])
def test_overtaken_import(cluster, tmp_path, kind):
    one = cluster(*ONE_NODE)
    (tmp_path / "a.raw").write_bytes(os.urandom(2 * MIB))
    check_refused(one, kind, "import", tmp_path / "a.raw", "v", "--copies", "1")


@pytest.mark.fast
def test_overtaken_difference(cluster):
    one = cluster(*ONE_NODE)
    check_refused(one, "snapshot", "import-diff", "v", stream=first_snapshot_and_difference(one))


def test_refused_repetition_keeps_the_stream(cluster):
    one = cluster(*ONE_NODE)
    stream = first_snapshot_and_difference(one)
    assert levee(one, "snapshot", "import-diff", "v", stream=stream[:MIB]).returncode == 1
    recorded = one.levee("volume", "show", "v")["job"]["stream"]
    one.levee("volume", "protect", "v")
    assert b"protected" in levee(one, "snapshot", "import-diff", "v", stream=stream).stderr
    assert one.levee("volume", "show", "v")["job"]["stream"] == recorded
    one.levee("volume", "unprotect", "v")
    assert levee(one, "snapshot", "import-diff", "v", stream=stream).returncode == 0
    assert content_of(one, "v@2") == content_of(one, "source@2")
