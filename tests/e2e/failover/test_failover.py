"""Clients follow their volumes when nodes fail."""

import pytest


@pytest.mark.root
def test_failover(script):
    script("failover-test")
    script("failover-local")
