"""Instances of a real OpenStack on Levee's volumes."""

import pytest


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.slow
@pytest.mark.devices
def test_nova(script):
    script("nova-test")
