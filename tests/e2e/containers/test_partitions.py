"""One file from a snapshot or backup of a guest's partitioned disk."""

import os
import subprocess
from contextlib import ExitStack

import pytest
from framework.commands import succeed
from framework.disks import refusal

pytestmark = [
    pytest.mark.root,
    pytest.mark.devices,
    pytest.mark.skipif(os.geteuid() != 0 or not os.path.exists("/dev/loop-control"), reason="needs root and loop"),
]

MIB = 1 << 20
# Each has file systems of 8 MiB at 1 and 11 MiB, the second with this number, and an empty partition 3.
TABLES = {
    "gpt": (2, "1MiB,8MiB\n11MiB,8MiB\n20MiB,2MiB\n"),
    "dos": (5, "1MiB,8MiB\n10MiB,10MiB,5\n20MiB,2MiB\n11MiB,8MiB\n"),
}


@pytest.fixture
def guest_disk(cluster, tmp_path):
    """Returns a function that makes the volume of a guest, and returns its cluster and a unique name."""
    with ExitStack() as stack:

        def make(table):
            one, name, image = cluster("--nodes", "1", "--disk-size", "2G"), f"guest-{os.getpid()}", tmp_path / "d.raw"
            succeed("truncate", "--size=24M", image)
            subprocess.run(["sfdisk", "-q", "--label", table, image], input=TABLES[table][1], text=True, check=True)
            for label, offset in (("boot", MIB), ("root", 11 * MIB)):
                (tmp_path / label).mkdir()
                (tmp_path / label / "file").write_text(label)
                succeed("mkfs.ext4", "-qF", "-L", label, "-d", tmp_path / label, "-E", f"offset={offset}", image, "8M")
            one.levee("volume", "create", name, "--size", "32M", "--copies", "1")
            one.levee("volume", "import", image, name)
            for directory in "abc":
                stack.callback(one.levee, "unmount", tmp_path / directory)
            return one, name

        yield make


def mapped(one, name):
    return [it["name"] for it in one.levee("mapped") if it["name"].startswith((name, "mount-"))]


@pytest.mark.parametrize("table", TABLES)
def test_partitions(guest_disk, tmp_path, table):
    (one, name), root, (a, b) = guest_disk(table), str(TABLES[table][0]), (tmp_path / "a", tmp_path / "b")
    snapshot = f"{name}@monday"
    one.levee("snapshot", "create", snapshot)
    for what in (name, snapshot):
        message = refusal(one, "mount", what, a)
        assert f"'{what}' has partitions" in message and "format" not in message
        assert '1 (8 MiB, ext4, "boot")' in message and f'{root} (8 MiB, ext4, "root")' in message
    assert "has no partition 9, but 1 (" in refusal(one, "mount", name, a, "--partition", "9")
    assert "no known file system in partition 3" in refusal(one, "mount", name, a, "--partition", "3")
    assert mapped(one, name) == [] and not a.exists()

    for directory, number in ((a, "1"), (b, root), (b, root)):
        one.levee("mount", snapshot, directory, "--partition", number)
    assert [(directory / "file").read_text() for directory in (a, b)] == ["boot", "root"]
    assert {"ro", "nosuid", "nodev"} <= set(succeed("findmnt", "-no", "OPTIONS", b).strip().split(","))
    assert "another mount" in refusal(one, "mount", snapshot, b, "--partition", "1")
    one.levee("unmount", a)
    assert (b / "file").read_text() == "root"
    one.levee("unmount", snapshot)
    assert mapped(one, name) == [] and [volume["name"] for volume in one.levee("volume", "list")] == [name]


def test_partition_with_dirty_journal(guest_disk, tmp_path):
    (one, name), (a, b, c) = guest_disk("gpt"), (tmp_path / directory for directory in "abc")
    one.levee("mount", name, a, "--partition", "2")
    assert "mounted or open" in refusal(one, "unmap", name)
    with open(a / "late", "w") as file:
        file.write("in the journal")
        file.flush()
        os.fsync(file.fileno())
    one.levee("snapshot", "create", f"{name}@dirty")
    one.levee("mount", f"{name}@dirty", b, "--partition", "2")
    assert (b / "late").read_text() == "in the journal"
    one.levee("unmount", b)

    repository = ["--repository", one.directory / "repository"]
    one.levee("backup", "init", repository[1])
    one.levee("backup", "create", f"{name}@dirty", *repository)
    one.levee("backup", "restore", f"{name}@dirty", f"{name}-copy", "--lazy", "--copies", "1", *repository)
    one.levee("mount", f"{name}-copy", b, "--partition", "2", "--read-only")
    assert (b / "late").read_text() == "in the journal"
    one.levee("unmount", b)

    # Without a clone no journal is replayed, which only a frozen file system does not need.
    one.levee("project", "quota", "default", "--volumes", "2")
    one.levee("mount", f"{name}@dirty", b, "--partition", "2")
    assert (b / "file").read_text() == "root" and not (b / "late").exists()
    one.levee("unmount", b)
    one.levee("mount", name, c, "--partition", "1")
    for directory in (a, c):
        (directory / "unsynced").write_text("frozen")
    one.levee("snapshot", "create", f"{name}@frozen", "--freeze")
    for number in "12":
        one.levee("mount", f"{name}@frozen", b, "--partition", number)
        assert (b / "unsynced").read_text() == "frozen"
        one.levee("unmount", b)
