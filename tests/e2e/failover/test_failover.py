"""Clients follow their volumes when nodes fail."""

import pytest


@pytest.mark.root
@pytest.mark.devices
def test_failover(script):
    # A skip ends the test, so the part that needs no root comes first.
    script("failover-local")
    script("failover-test")


@pytest.mark.fast
def test_failover_fast(script):
    script("failover-local", FAST="1")
