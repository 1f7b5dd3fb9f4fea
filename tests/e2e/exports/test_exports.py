"""The NBD server and mapped volumes."""

import pytest


def test_nbd(script):
    script("nbd-test")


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
