"""Each integration, and its page of the manual."""

import pytest


@pytest.mark.root
@pytest.mark.devices
def test_ansible(script):
    script("ansible-test")


@pytest.mark.root
@pytest.mark.slow
@pytest.mark.devices
def test_cinder(script):
    script("cinder-test")


@pytest.mark.root
@pytest.mark.devices
def test_csi(script):
    script("csi-test")


@pytest.mark.root
@pytest.mark.devices
def test_kubernetes(script):
    script("csi-test", "page")


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.slow
def test_libvirt(script):
    script("libvirt-test")


@pytest.mark.root
@pytest.mark.devices
def test_proxmox(script):
    script("proxmox-test")


@pytest.mark.root
@pytest.mark.devices
def test_terraform(script):
    script("terraform-test")


@pytest.mark.fast
@pytest.mark.root
@pytest.mark.devices
def test_ansible_fast(script):
    script("ansible-test", FAST="1")


@pytest.mark.fast
@pytest.mark.root
@pytest.mark.devices
def test_cinder_fast(script):
    script("cinder-test", FAST="1")


@pytest.mark.fast
@pytest.mark.root
@pytest.mark.devices
def test_proxmox_fast(script):
    script("proxmox-test", FAST="1")


@pytest.mark.fast
@pytest.mark.root
@pytest.mark.devices
def test_terraform_fast(script):
    script("terraform-test", FAST="1")


@pytest.mark.fast
@pytest.mark.root
@pytest.mark.devices
def test_csi_fast(script):
    script("csi-test", FAST="1")
