"""Each integration, and its page of the manual."""

import pytest


@pytest.mark.root
def test_ansible(script):
    script("ansible-test")


@pytest.mark.root
@pytest.mark.slow
def test_cinder(script):
    script("cinder-test")


@pytest.mark.root
def test_csi(script):
    script("csi-test")


@pytest.mark.root
def test_kubernetes(script):
    script("csi-test", "page")


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.slow
def test_libvirt(script):
    script("libvirt-test")


@pytest.mark.root
def test_proxmox(script):
    script("proxmox-test")


@pytest.mark.root
def test_terraform(script):
    script("terraform-test")
