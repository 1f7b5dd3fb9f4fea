"""The cross-built programs in an emulated aarch64 guest."""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
from framework.commands import succeed
from framework.console import qemu_console
from framework.paths import ROOT, TARGET

pytestmark = [pytest.mark.root, pytest.mark.guest, pytest.mark.slow, pytest.mark.timeout(3 * 3600)]

HERE = Path(__file__).parent
BUILT = TARGET / "arm64"
# The tests of stored data find these at the paths that they were compiled with.
SOURCES = ("tests/compatibility", "tests/e2e/iscsi", "tests/e2e/framework")
# These test the tests, and search whole disks for that.
SKIPPED = "--skip fails_the_test"


def programs_of_tests():
    return [Path(line) for line in (BUILT / "tests").read_text().splitlines()]


def make_initrd(directory):
    root = directory / "root"
    succeed("cp", "--archive", BUILT / "guest", root)
    [package] = (BUILT / "deb").iterdir()
    assert succeed("dpkg-deb", "--field", package, "Architecture").strip() == "arm64"
    succeed("dpkg-deb", "--extract", package, root)
    for program in BUILT / "aarch64-unknown-linux-gnu/release/levee-torture", *programs_of_tests():
        shutil.copy(program, root / "usr/bin")
    for source in SOURCES:
        shutil.copytree(ROOT / source, root / ROOT.relative_to("/") / source)
    scratch = root / BUILT.relative_to("/") / "aarch64-unknown-linux-gnu/tmp"
    scratch.parent.mkdir(parents=True)
    scratch.symlink_to("/tmp")
    shutil.copy(HERE / "init", root)
    shutil.copy(ROOT / "tests/e2e/debian_guest/guest.d/console.sh", root)
    succeed("bash", "-o", "pipefail", "-c", "find . | cpio --create --format=newc >../initrd", cwd=root)


@pytest.fixture
def guest():
    if os.geteuid() != 0:
        pytest.skip("installing the cross compiler needs root")
    subprocess.run([HERE / "build"], check=True)
    with tempfile.TemporaryDirectory(prefix="e2e-", dir=TARGET) as name:
        directory = Path(name)
        make_initrd(directory)
        # The guest's clock counts its instructions, so that its daemons do not time out on a busy host.
        command = f"""
            qemu-system-aarch64 -machine virt -cpu neoverse-n1 -smp 2 -m 8G -icount shift=0,sleep=off
            -nodefaults -display none -no-reboot
            -kernel {BUILT}/vmlinuz -initrd {directory}/initrd -append
        """.split()
        with qemu_console([*command, "quiet panic=-1 mitigations=off"], directory) as console:
            yield console


def survive_kills(guest):
    """Each storage daemon is killed once, under a verifying load on an encrypted volume."""
    guest.run("levee up --detach --disk-size 1G --timeout 5m")
    guest.run("levee volume create vol --size 32M --encrypt && levee volume attach vol --timeout 5m")
    load = "levee-torture --socket levee-data/run/vol.sock --qd 8 --time 3600 --stall-limit 300 --while-file running"
    guest.run(f"({load}; echo $? >status) >load.json 2>&1 & until [ -e running ] || [ -e status ]; do sleep 1; done")
    for node in 1, 2, 3:
        guest.run(f"sleep 5; levee down --kill node-{node}; sleep 5; levee up --detach --timeout 5m")
        guest.run("until levee doctor; do sleep 1; done")
    assert guest.run("cat status 2>/dev/null || true") == "", guest.run("cat load.json")
    print(guest.run("rm running; until [ -s status ]; do sleep 1; done; cat load.json; exit $(cat status)"))
    guest.run("levee volume verify vol && levee down && rm -r levee-data")


def test_arm64(guest):
    print(guest.run("uname --kernel-release --machine | grep aarch64"))
    survive_kills(guest)
    for program in programs_of_tests():
        names = re.findall(r"^(\S+): test$", guest.run(f"{program.name} --list {SKIPPED}"), re.MULTILINE)
        assert names, program
        for name in names:
            assert "1 passed" in guest.run(f"{program.name} --exact {name}"), name
        print(f"{program.name}: {len(names)} tests have passed")
