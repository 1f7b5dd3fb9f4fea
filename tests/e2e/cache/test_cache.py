"""Guests are told that a volume has no volatile cache."""

import subprocess

import pytest
from framework.paths import ROOT

GUEST = ROOT / "tests/e2e/framework/guest"


@pytest.mark.fast
@pytest.mark.guest
def test_write_through(cluster):
    levee = cluster("--nodes", "1", "--disk-size", "1G").levee
    levee("volume", "create", "vol", "--size", "8M", "--copies", "1")
    socket = levee("volume", "attach", "vol", "--here")["socket"]
    subprocess.run([GUEST / "guest", "--socket", socket, "--limit", "600", GUEST / "guest.d/flushes.sh"], check=True)
