"""Clients follow their volumes when nodes fail."""

import pytest


@pytest.mark.root
def test_failover(script):
    # A skip ends the test, so the part that needs no root comes first.
    script("failover-local")
    script("failover-test")
