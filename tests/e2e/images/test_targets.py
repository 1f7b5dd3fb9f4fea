"""Exports to pipes and block devices, and imports from devices."""

import os
import signal
import subprocess
from contextlib import contextmanager

import pytest
from framework.commands import run, succeed
from framework.wait import TIMEOUT_S


def test_export_to_a_pipe(site):
    site.shell("truncate -s 32M disk.raw && mkfifo fifo")
    disk = site.disk.ljust(32 << 20, b"\0")
    site.run("volume import disk.raw vm")
    for target in ("-", "/dev/stdout"):
        done = site.run(f"volume export vm {target}")
        assert done.stdout == disk and b"standard output holds the disk of volume vm" in done.stderr
    with site.background("volume export vm fifo", stdout=subprocess.DEVNULL) as process:
        site.run("volume import fifo copy --size 32M")
        assert process.wait(TIMEOUT_S) == 0
    assert site.run("volume export copy -").stdout == disk
    site.refuses("volume export vm - --format qcow2", "qcow2 needs a file", 2)
    site.refuses("volume export vm - --json", "cannot carry both", 2)
    assert not (site.directory / "-").exists()
    for end, words in [
        (lambda process: process.stdout.close(), b"Broken pipe"),
        (lambda process: process.send_signal(signal.SIGINT), b"interrupted"),
    ]:
        with site.background("volume export vm -", stdout=subprocess.PIPE) as process:
            process.stdout.read(1)
            end(process)
            assert process.wait(TIMEOUT_S) == 1 and words in process.stderr.read()
    assert site.run("volume export vm -").stdout == disk


@contextmanager
def loop_device(file):
    attached = run("losetup", "--find", "--show", file)
    if attached.returncode != 0:
        pytest.skip(f"no loop device: {attached.stderr}")
    try:
        yield attached.stdout.strip()
    finally:
        succeed("losetup", "--detach", attached.stdout.strip())


@pytest.mark.root
@pytest.mark.devices
def test_export_to_a_device(site):
    site.run("volume import disk.raw vm")
    site.run("volume import disk.raw large --size 64M")
    file, rest = site.directory / "device.img", b"\xff" * 4096
    file.write_bytes(b"\xff" * len(site.disk) + rest)
    with loop_device(file) as device:
        site.refuses(f"volume export vm {device}", "--overwrite")
        site.refuses(f"volume export large {device} --overwrite", "too small")
        site.refuses("volume import device.img new", f"in use by {device}")
        # A mounted file system holds its device in the same way.
        with open(os.open(device, os.O_RDONLY | os.O_EXCL)):
            site.refuses(f"volume export vm {device} --overwrite", "the device is in use")
            site.refuses(f"volume import {device} new", "the device is in use")
        assert set(file.read_bytes()) == {0xFF}
        site.run(f"volume export vm {device} --overwrite")
        assert file.read_bytes() == site.disk + rest
        site.run(f"volume import {device} back")
        assert site.run("volume export back -").stdout == site.disk + rest
