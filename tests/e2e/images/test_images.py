"""Disk images go into a cluster and come out unchanged."""

import pytest


@pytest.mark.guest
def test_images(script):
    script("demo-images")


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.slow
def test_moving_in(script):
    script("move-in-test")
