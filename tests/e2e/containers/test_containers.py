"""Mounted volumes, the Docker plugin and container images."""

import pytest


@pytest.mark.root
@pytest.mark.devices
def test_containers(script):
    script("containers-test")


@pytest.mark.fast
@pytest.mark.root
@pytest.mark.devices
def test_containers_fast(script):
    script("containers-test", "docker", "images", FAST="1")
