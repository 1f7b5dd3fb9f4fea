"""Mounted volumes, the Docker plugin and container images."""

import pytest


@pytest.mark.root
def test_containers(script):
    script("containers-test")
