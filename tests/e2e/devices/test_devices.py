"""Block devices as disks: formatting them, and keeping other programs away from them."""

import fcntl
import json
import os
import re
import stat
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from framework.commands import run, succeed
from framework.paths import BIN, TARGET
from framework.wait import wait_until


@contextmanager
def loop_device(image):
    image.touch()
    os.truncate(image, 2 << 30)
    attached = run("losetup", "--find", "--show", "--sector-size", "4096", image)
    if attached.returncode != 0:
        pytest.skip(f"no loop device: {attached.stderr}")
    try:
        yield attached.stdout.strip()
    finally:
        succeed("losetup", "--detach", attached.stdout.strip())


def disk_at(levee, path):
    return next(disk for disk in levee("disk", "list") if disk["path"] == str(path))


def discards(device):
    return int(Path("/sys/block", Path(device).name, "stat").read_text().split()[11])


def table_type(device):
    return succeed("blkid", "--probe", "--output", "value", "--match-tag", "PTTYPE", device).strip()


def check_formatting(device, link):
    succeed("mkfs.ext4", "-q", device)
    before = discards(device)
    assert "ext4" in run(BIN / "levee-stored", "format", link).stderr
    # udev holds this lock while it probes a device.
    with open(device, "rb") as probed:
        fcntl.flock(probed, fcntl.LOCK_SH)
        command = [BIN / "levee-stored", "format", link, "--force"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL) as formatting:
            time.sleep(0.5)
            fcntl.flock(probed, fcntl.LOCK_UN)
    assert formatting.returncode == 0
    with open(device, "rb") as disk:
        assert not any(disk.read(1 << 20)[24 << 10 :]), "metadata of ext4 is left"
    assert table_type(device) == "gpt"
    [partition] = succeed("partx", "--noheadings", "--raw", "--output", "START,TYPE,NAME", device).splitlines()
    assert partition == "2048 4c455645-4544-4953-8b21-6c6576656531 levee"
    assert "a Levee disk" in run(BIN / "levee-stored", "format", link).stderr
    assert discards(device) > before


def check_discarding(levee, device, work):
    (work / "data").write_bytes(os.urandom(1 << 20) * 64)
    before = discards(device)
    levee("disk", "drain", "1", "--wait")
    names = [f"v-{number}" for number in range(6)]
    for name in names:
        levee("volume", "create", name, "--size", "64M", "--copies", "1")
        for _ in range(3):
            levee("volume", "import", str(work / "data"), name, "--overwrite")
    levee("volume", "delete", "--purge", *names)
    wait_until("free space is discarded", lambda: discards(device) > before)


def check_refused(device, other_node):
    assert "in use" in run(BIN / "levee-stored", "format", other_node, "--force").stderr
    assert "in use" in run("mkfs.ext4", "-q", device).stderr
    assert "busy" in run("wipefs", "--all", device).stderr


def check_recognized(work, link, port):
    addresses = f"meta = ['http://127.0.0.1:{port}']\nadmin = '127.0.0.1:{port + 1}'\ndata = ['127.0.0.1:{port + 2}']"
    (work / "levee-stored.toml").write_text(f"name = 'h'\ndir = '/d'\nsockets = '/s'\ndisk = ['{link}']\n{addresses}")
    findings = json.loads(run(BIN / "levee", "init", "check", "--config", work, "--json").stdout)["findings"]
    assert "a Levee disk" in next(one["detail"] for one in findings if one["what"].startswith("disk "))


def check_restoring_tables(cluster, link):
    levee = cluster.levee
    [*_, advice] = re.findall("restore the table with `(.*?)`", (cluster.directory / "log/node-1.log").read_text())
    succeed("sh", "-c", advice)
    levee("down", "node-1")
    levee("up", "--detach")
    levee("disk", "undrain", str(disk_at(levee, link)["id"]))
    wait_until("the disk is back", lambda: disk_at(levee, link)["state"] == "in-service")
    levee("disk", "drain", "1", "--wait")
    levee("volume", "create", "v", "--size", "1M", "--copies", "1")


@pytest.mark.root
@pytest.mark.parametrize("erased", ["superblock", "tables"])
@pytest.mark.devices
def test_devices(cluster, reserve_ports, erased):
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="devices-", dir=TARGET)))
        device, link, other_node = stack.enter_context(loop_device(work / "image")), work / "by-id", work / "node"
        link.symlink_to(device)
        os.mknod(other_node, stat.S_IFBLK | 0o600, os.stat(device).st_rdev)
        check_formatting(device, link)

        started = cluster("--nodes", "1", "--disk-size", "512M")
        stack.callback(started.destroy)
        levee = started.levee
        levee("disk", "add", "node-1", str(link))
        check_refused(device, other_node)
        check_recognized(work, link, reserve_ports())
        if erased == "superblock":
            check_discarding(levee, device, work)
        levee("down", "--kill", "node-1")
        succeed("dd", "if=/dev/zero", f"of={device}", "bs=32K", "count=1", "conv=fsync")
        levee("up", "--detach")
        assert table_type(device) == "gpt"
        check_refused(device, other_node)
        assert disk_at(levee, link)["state"] == "in-service"

        # Neither asks whether a device is in use.
        overwrite = {
            "superblock": ["dd", "if=/dev/zero", f"of={device}", "bs=2M", "count=1", "conv=fsync"],
            "tables": ["wipefs", "--all", "--force", device],
        }
        succeed(*overwrite[erased])
        wait_until("the overwritten disk fails", lambda: disk_at(levee, link)["state"] == "dead")

        # As after a reboot that gave the disk's name to a mounted device.
        levee("down", "node-1")
        with open(os.open(device, os.O_RDONLY | os.O_EXCL), "rb"):
            levee("up", "--detach")
        assert [node["state"] for node in levee("node", "list")] == ["up"]
        if erased == "tables":
            check_restoring_tables(started, link)


@pytest.mark.fast
@pytest.mark.root
@pytest.mark.devices
def test_devices_fast(cluster):
    with ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="devices-", dir=TARGET)))
        device = stack.enter_context(loop_device(work / "image"))
        succeed(BIN / "levee-stored", "format", device)
        assert table_type(device) == "gpt"
        started = cluster("--nodes", "1", "--disk-size", "512M")
        stack.callback(started.destroy)
        levee = started.levee
        levee("disk", "add", "node-1", device)
        check_refused(device, device)
        levee("disk", "drain", "1", "--wait")
        data = os.urandom(1 << 20)
        (work / "in.raw").write_bytes(data)
        levee("volume", "create", "v", "--size", "1M", "--copies", "1")
        levee("volume", "import", str(work / "in.raw"), "v")
        levee("volume", "export", "v", str(work / "out.raw"))
        assert (work / "out.raw").read_bytes() == data
