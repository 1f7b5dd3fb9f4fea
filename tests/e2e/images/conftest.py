"""A cluster with a raw disk beside it, for the tests of sources and targets."""

import json
import os
import random
import subprocess
from contextlib import contextmanager

import pytest
from framework.commands import clean_environment, succeed
from framework.paths import BIN
from framework.wait import TIMEOUT_S

MIB = 1 << 20
SIZE = 24 * MIB
# Offset and length. Most of them fill only a part of a cluster, grain or block of the formats.
RANGES = [(0, 4096), (MIB + 8192, 2 * MIB), (9 * MIB, 4096), (9 * MIB + 16384, 4096), (SIZE - MIB, MIB)]


class Site:
    def __init__(self, cluster):
        self.cluster, self.levee, self.directory = cluster, cluster.levee, cluster.directory / "files"
        self.temporary = self.directory / "tmp"
        self.temporary.mkdir(parents=True)
        self.environment = {name: value for name, value in clean_environment().items() if "proxy" not in name.lower()}
        self.environment["TMPDIR"] = str(self.temporary)
        self.disk, self.data = bytearray(SIZE), sum(length for _, length in RANGES)
        for offset, length in RANGES:
            self.disk[offset : offset + length] = random.Random(offset).randbytes(length)
        (self.directory / "disk.raw").write_bytes(self.disk)

    def shell(self, command):
        return succeed("sh", "-c", command, cwd=self.directory)

    def options(self, command):
        arguments = [BIN / "levee", "--dir", self.cluster.directory, "--yes", *command.split()]
        return {"args": arguments, "cwd": self.directory, "env": self.environment}

    def run(self, command, status=0, **options):
        if "input" not in options:
            options.setdefault("stdin", subprocess.DEVNULL)
        done = subprocess.run(**self.options(command), **options, capture_output=True, timeout=TIMEOUT_S, check=False)
        assert done.returncode == status, (command, done.stderr)
        assert not os.listdir(self.temporary)
        return done

    @contextmanager
    def background(self, command, **options):
        with subprocess.Popen(**self.options(command), **options, stderr=subprocess.PIPE) as process:
            try:
                yield process
            finally:
                process.kill()

    def volumes(self):
        return {volume["name"]: volume["status"] for volume in self.levee("volume", "list")}

    def refuses(self, command, words, status=1, **options):
        """The command must fail without creating a volume."""
        before = self.volumes().keys()
        said = self.run(command, status, **options).stderr.decode()
        assert words in said, (command, said)
        assert self.volumes().keys() == before, command
        return said

    def imports(self, source, name, **options):
        """Checks that the new volume holds the disk, and takes only the space of its data."""
        told = json.loads(self.run(f"--json volume import {source} {name}", **options).stdout)
        assert (told["created"], told["size"], told["data"]) == (True, SIZE, self.data), source
        assert self.run(f"volume export {name} -").stdout == self.disk, source
        assert self.levee("volume", "show", name, "--measure")["usage"]["stored"] == self.data, source
        return told


@pytest.fixture
def site(cluster):
    return Site(cluster("--disk-size", "2G"))
