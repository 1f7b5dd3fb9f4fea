"""Restores into a file, and into a volume that exists."""

import fcntl
import json
import os
import random
import re
import signal
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from framework import nbd
from framework.api import Api
from framework.commands import clean_environment, run, succeed
from framework.disks import content_of, refusal, store
from framework.paths import BIN
from framework.wait import wait_until

MIB = 1 << 20
ONE_NODE = ("--nodes", "1", "--disk-size", "2G")


def disk(size, *ranges, seed=0):
    """Zeros, with random data in these ranges of offset and length."""
    content, source = bytearray(size), random.Random(seed)
    for offset, length in ranges:
        content[offset : offset + length] = source.randbytes(length)
    return bytes(content)


def backed_up(one, content):
    """Makes the volume v and its backup v@1, and returns the options of their repository."""
    repository = ["--repository", str(one.directory / "repository")]
    one.levee("backup", "init", repository[1])
    one.levee("volume", "create", "v", "--size", f"{len(content) // 1024}K", "--copies", "1", "--label", "owner=me")
    store(one, "v", content)
    one.levee("snapshot", "create", "v@1")
    one.levee("backup", "create", "v@1", *repository)
    return repository


def largest_object(repository):
    return max((repository / "data").iterdir(), key=lambda path: path.stat().st_size)


def snapshots(one):
    return [snapshot["name"] for snapshot in one.levee("snapshot", "list", "v")]


@pytest.mark.fast
def test_export_without_cluster(cluster, tmp_path):
    one, size = cluster(*ONE_NODE), 21 * MIB + 4096
    repository = ["--repository", str(tmp_path / "repository"), "--key-file", str(tmp_path / "key")]
    one.levee("backup", "init", *repository[1:])
    one.levee("volume", "create", "v", "--size", f"{size // 1024}K", "--copies", "1", "--encrypt")
    first = disk(size, (0, 5 * MIB), (13 * MIB + 4096, 8192), (size - 4096, 4096))
    second = bytearray(first)
    with nbd.exporting(one) as path, nbd.connected(path, "v") as volume:
        volume.write(0, first)
        one.levee("snapshot", "create", "v@1")
        for offset, data in ((8192, b"changed!" * 512), (MIB, bytes(MIB)), (17 * MIB, b"new data" * 1024)):
            volume.write(offset, data)
            second[offset : offset + len(data)] = data
        one.levee("snapshot", "create", "v@2")
    one.levee("backup", "create", "v@1", *repository)
    assert one.levee("backup", "create", "v@2", *repository)["since"] == "v@1"
    checksum = one.levee("volume", "export", "v@2", tmp_path / "volume.raw")["crc32c"]
    one.destroy()

    files = tmp_path / "files"
    files.mkdir()

    def export(*arguments):
        command = [BIN / "levee", "--dir", tmp_path / "none", "--json", "backup", "export", *arguments, *repository]
        return run(*command, cwd=files, env=clean_environment())

    assert json.loads(export("v@2", "2.raw").stdout)["crc32c"] == checksum
    assert (files / "2.raw").read_bytes() == second
    assert (files / "2.raw").stat().st_blocks * 512 < 6 * MIB
    assert export("v@2", "2.qcow2").returncode == 0
    succeed("qemu-img", "check", files / "2.qcow2")
    succeed("qemu-img", "compare", "-f", "qcow2", "-F", "raw", files / "2.qcow2", files / "2.raw")
    assert "--overwrite" in export("v@1", "2.raw").stderr
    assert export("v@1", "2.raw", "--overwrite").returncode == 0
    assert (files / "2.raw").read_bytes() == first
    assert "there is no backup v@3" in export("v@3", "3.raw").stderr
    assert export("v@2", "2.vmdk").returncode == 2
    assert export("v@2", "-", "--format", "qcow2").returncode == 2
    assert export("v@2", "/dev/null").returncode == 0

    victim = largest_object(tmp_path / "repository")
    stored = bytearray(victim.read_bytes())
    stored[-100] ^= 1
    victim.write_bytes(stored)
    for target in (["damaged.raw"], ["2.raw", "--overwrite"]):
        done = export("v@2", *target)
        assert done.returncode == 1 and "is damaged" in done.stderr
    assert sorted(os.listdir(files)) == ["2.qcow2", "2.raw"]
    assert (files / "2.raw").read_bytes() == first


@pytest.mark.fast
def test_restore_in_place(cluster):
    one, old = cluster(*ONE_NODE), disk(12 * MIB, (4096, MIB), (9 * MIB, 4096))
    repository = backed_up(one, old)
    one.levee("volume", "resize", "v", "--size", "16M")
    new = disk(16 * MIB, (0, 2 * MIB), (5 * MIB, 4096), (15 * MIB, MIB), seed=1)
    store(one, "v", new)
    before = one.levee("volume", "show", "v")

    restored = one.levee("backup", "restore", "v@1", "v", "--overwrite", *repository)
    assert content_of(one, "v") == old + bytes(4 * MIB)
    for field in ("id", "identity", "labels", "copies", "size"):
        assert restored["volume"][field] == before[field]
    one.levee("snapshot", "rollback", restored["snapshot"])
    assert content_of(one, "v") == new


def test_restore_in_place_refused(cluster):
    one = cluster(*ONE_NODE)
    repository = backed_up(one, disk(8 * MIB, (0, MIB)))
    restore = ("backup", "restore", "v@1", "v", *repository)
    assert "--overwrite" in refusal(one, *restore)
    for option in (["--lazy"], ["--copies", "1"], ["--label", "a=b"]):
        refusal(one, *restore, "--overwrite", *option, status=2)
    assert "missing" in refusal(one, "backup", "restore", "v@1", "missing", "--overwrite", *repository)
    unconfirmed = run(BIN / "levee", "--dir", one.directory, *restore, "--overwrite", env=clean_environment())
    assert unconfirmed.returncode == 2 and "--yes" in unconfirmed.stderr
    one.levee("volume", "protect", "v")
    assert "is protected" in refusal(one, *restore, "--overwrite")
    one.levee("volume", "unprotect", "v")
    one.levee("volume", "attach", "v")
    assert "is in use on node-1" in refusal(one, *restore, "--overwrite")
    one.levee("volume", "detach", "v")

    sealed = ["--repository", str(one.directory / "sealed"), "--key-file", str(one.directory / "key")]
    one.levee("backup", "init", *sealed[1:])
    one.levee("volume", "create", "secret", "--size", "4M", "--copies", "1", "--encrypt")
    one.levee("snapshot", "create", "secret@1")
    one.levee("backup", "create", "secret@1", *sealed)
    assert "is not encrypted" in refusal(one, "backup", "restore", "secret@1", "v", "--overwrite", *sealed)
    next((one.directory / "repository/maps").iterdir()).unlink()
    assert "nothing was changed" in refusal(one, *restore, "--overwrite")
    assert snapshots(one) == ["1"]


def test_restore_in_place_interrupted(cluster):
    one, large = cluster(*ONE_NODE), disk(300 * MIB, (0, MIB), (290 * MIB, 2 * MIB))
    repository = backed_up(one, large)
    small = disk(4 * MIB, (0, 4 * MIB), seed=1)
    one.levee("volume", "create", "w", "--size", "4M", "--copies", "1")
    store(one, "w", small)
    restore = ("backup", "restore", "v@1", "w", "--overwrite", *repository)
    victim = largest_object(one.directory / "repository")
    intact = victim.read_bytes()

    victim.unlink()
    message = refusal(one, *restore)
    (safety,) = (f"w@{snapshot['name']}" for snapshot in one.levee("snapshot", "list", "w"))
    assert f"snapshot rollback {safety}" in message and "is missing" in message
    assert "import unfinished" in one.levee("volume", "show", "w")["status"]
    assert "rollback" in refusal(one, "volume", "attach", "w")
    one.levee("snapshot", "rollback", safety)
    assert content_of(one, "w") == small

    assert "has zeros in place of 2" in refusal(one, *restore, "--partial")
    assert content_of(one, "w") == large[:MIB].ljust(len(large), b"\0")
    store(one, "w", small)

    # A lease blocks the restore when it opens the object.
    victim.write_bytes(intact)
    with leased(victim), one.serve("--yes", *restore) as command:
        try:
            wait_until("the restore has begun", lambda: one.levee("volume", "show", "w").get("job"))
        finally:
            command.kill()
    assert "is incomplete" in refusal(one, "volume", "attach", "w")
    taken = one.levee("snapshot", "list", "w")
    safety = one.levee(*restore)["snapshot"]
    assert safety == f"w@{taken[-1]['name']}" and len(one.levee("snapshot", "list", "w")) == len(taken) == 3
    assert content_of(one, "w") == large
    assert content_of(one, safety) == small.ljust(len(large), b"\0")


def test_restore_in_place_during_an_import(cluster):
    one = cluster(*ONE_NODE)
    repository = backed_up(one, disk(4 * MIB, (0, MIB)))
    command = [BIN / "levee", "--dir", one.directory, "volume", "import", "-", "w", "--size", "2M", "--copies", "1"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, env=clean_environment()) as importing:
        importing.stdin.write(os.urandom(3 * MIB // 2))
        importing.stdin.flush()
        wait_until("the import is connected", lambda: re.search("running|connected", one.output("volume", "list")))
        assert "another command" in refusal(one, "backup", "restore", "v@1", "w", "--overwrite", *repository)
        importing.communicate(bytes(MIB // 2))
    assert (importing.returncode, one.levee("volume", "show", "w")["size"]) == (0, 2 * MIB)


@pytest.mark.fast
@pytest.mark.parametrize("command", ["restore", "import"])
def test_an_import_that_ends_meanwhile_is_kept(cluster, tmp_path, command):
    one, imported = cluster(*ONE_NODE), disk(4 * MIB, (0, MIB), seed=1)
    repository = backed_up(one, disk(4 * MIB, (0, MIB)))
    store(one, "v", imported)
    (tmp_path / "other.raw").write_bytes(disk(4 * MIB, (0, MIB), seed=2))
    arguments = {
        "restore": ("backup", "restore", "v@1", "v", "--overwrite", *repository),
        "import": ("volume", "import", tmp_path / "other.raw", "v"),
    }[command]
    # An import that has written everything and has disconnected, but has not ended its job yet.
    job = {"id": str(uuid.uuid4()), "kind": "import", "by": "a test"}
    api = Api(one.directory / "ca.pem", (one.directory / "admin.token").read_text().strip())
    origin = f"https://127.0.0.1:{one.port}"
    url = f"{origin}/v1/volumes/v/job"

    def is_waiting():
        api.send("POST", url, job)
        return re.search(r'/job".*status="409"', api.get(origin, "/metrics")[1])

    api.send("POST", url, job)
    with ThreadPoolExecutor() as pool:
        refused = pool.submit(refusal, one, *arguments)
        wait_until("the command has found the job", is_waiting)
        api.send("DELETE", f"{url}?id={job['id']}")
    assert "meanwhile" in refused.result() and "incomplete" not in refused.result()
    assert content_of(one, "v") == imported


@contextmanager
def leased(path):
    handler = signal.signal(signal.SIGIO, signal.SIG_IGN)
    try:
        with open(path, "r+b") as file:
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            yield
    finally:
        signal.signal(signal.SIGIO, handler)
