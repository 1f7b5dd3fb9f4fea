"""The NBD server and mapped volumes."""

import pytest


def test_nbd(script):
    script("nbd-test")


@pytest.mark.root
def test_map(script):
    script("map-test", "loop")


@pytest.mark.guest
@pytest.mark.slow
def test_restarts(script):
    script("guest-map", "--restarts", "ublk", "nbd")
