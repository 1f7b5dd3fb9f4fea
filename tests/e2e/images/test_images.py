"""Disk images go into a cluster and come out unchanged."""

import pytest


@pytest.mark.guest
def test_images(script):
    script("demo-images")
