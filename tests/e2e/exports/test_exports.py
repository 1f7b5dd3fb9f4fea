"""The NBD server and mapped volumes."""

import os
import subprocess

import pytest
from framework import nbd


def test_nbd(script):
    script("nbd-test")


@pytest.mark.fast
def test_client_after_detach(cluster):
    """The server keeps a disk open for a moment after its last client, also if the volume is detached meanwhile."""
    own = cluster("--nodes", "1", "--disk-size", "1G")
    own.levee("volume", "create", "v", "--size", "1M", "--copies", "1")
    with nbd.exporting(own) as path:
        for number in range(3):
            with nbd.connected(path, "v") as disk:
                disk.connection.settimeout(30)
                assert disk.read_all()[0] == number
                disk.write(0, bytes([number + 1]) * 4096)
            own.levee("volume", "detach", "v", "--force")


def test_guest_after_client(cluster):
    """Nor does that disk take the socket of the next attachment."""
    own = cluster("--nodes", "1", "--disk-size", "1G")
    own.levee("volume", "create", "v", "--size", "1M", "--copies", "1")
    bench = [f"{os.environ['LEVEE_PROGRAMS']}/levee-bench", "--rw", "randread", "--size", "1M", "--time", "0.1"]
    with nbd.exporting(own) as path:
        for _ in range(5):
            with nbd.connected(path, "v") as disk:
                disk.read_all()
            own.levee("volume", "detach", "v", "--force")
            subprocess.run([*bench, "--socket", own.levee("volume", "attach", "v")["socket"]], check=True)
            own.levee("volume", "detach", "v", "--force")


@pytest.mark.root
@pytest.mark.devices
def test_map(script):
    script("map-test", "loop")


@pytest.mark.guest
@pytest.mark.slow
def test_restarts(script):
    script("guest-map", "--restarts", "ublk", "nbd")


@pytest.mark.fast
def test_nbd_fast(script):
    script("nbd-test", FAST="1")


@pytest.mark.fast
@pytest.mark.root
@pytest.mark.devices
def test_map_fast(script):
    script("map-test", "--fast", "loop")
