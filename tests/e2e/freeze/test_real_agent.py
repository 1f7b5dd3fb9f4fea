"""`levee snapshot create --freeze` for a guest with the real qemu-ga."""

import os
import re
import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from framework import scripts
from framework.commands import clean_environment, run, succeed
from framework.disks import refusal
from framework.paths import BIN, ROOT
from framework.wait import Pending, wait_until

HERE = Path(__file__).parent
BOOT_S = 600


@pytest.fixture
def one(cluster):
    one = cluster("--nodes", "1", "--disk-size", "2G")
    one.levee("volume", "create", "v", "--size", "32M", "--copies", "1")
    return one


@pytest.fixture
def agent_files(tmp_path):
    """Paths in the guest, and their sources. The package is only unpacked: it must never run on this host."""
    succeed("apt-get", "-q", "download", "qemu-guest-agent", cwd=tmp_path)
    succeed("dpkg-deb", "--extract", *tmp_path.glob("qemu-guest-agent*.deb"), tmp_path / "package")
    (program,) = (tmp_path / "package").rglob("sbin/qemu-ga")
    return {"/bin/qemu-ga": program} | {library: library for library in re.findall(r"/\S+", succeed("ldd", program))}


@contextmanager
def booted(command, directory, control):
    """Runs guest.sh, which must be able to write at the end."""
    console = directory / "console"

    def wait_for_line(line):
        def is_there():
            has_ended, text = guest.poll() is not None, console.read_text(errors="replace")
            assert line in text or not has_ended, text
            return line in text or Pending(text)

        wait_until(f"the guest prints {line}", is_there, BOOT_S)

    os.mkfifo(control)
    with console.open("w") as log, scripts.started(command, stdout=log, stderr=log) as guest:
        wait_for_line("@ready")
        yield
        control.write_text("write\n")
        wait_for_line("@written")


def is_clean(one, snapshot):
    """Whether it has the guest's last write, and no journal to replay."""
    image = one.directory / f"{snapshot}.raw"
    one.levee("volume", "export", f"v@{snapshot}", image)
    has_file = run("debugfs", "-R", "cat unsynced", image).stdout == "written\n"
    return has_file and "needs_recovery" not in succeed("dumpe2fs", "-h", image)


def check_freezing(one):
    create = ("snapshot", "create", "v@frozen", "--freeze", "--timeout", "2m")
    one.levee("snapshot", "create", "v@plain")
    one.levee(*create)
    assert "already" in refusal(one, *create)
    assert is_clean(one, "frozen") and not is_clean(one, "plain")


@pytest.mark.guest
def test_freeze_by_socket(one, agent_files, tmp_path):
    socket, control = tmp_path / "agent", tmp_path / "control"
    qemu = ["-chardev", f"socket,id=agent,path={socket},server=on,wait=off", "-device", "virtio-serial"]
    qemu += ["-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"]
    command = [ROOT / "tests/e2e/framework/guest/guest", "--control", control, "--limit", str(2 * BOOT_S)]
    command += ["--socket", one.levee("volume", "attach", "v")["socket"]]
    command += [word for option in qemu for word in ("--qemu", option)]
    command += [word for path, source in agent_files.items() for word in ("--file", f"{source}:{path}")]
    with booted([*command, HERE / "guest.sh"], tmp_path, control):
        check_freezing(one)


@pytest.mark.guest
@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_freeze_through_libvirt(one, agent_files, tmp_path, monkeypatch):
    for path, source in (agent_files | {"/run.sh": HERE / "guest.sh"}).items():
        copy = tmp_path / f"tree{path}"
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(source, copy)
    os.mkfifo(tmp_path / "control.out")
    monkeypatch.setenv("LIBVIRT_DEFAULT_URI", f"qemu+unix:///system?socket={tmp_path}/libvirt/libvirt-sock")
    command = [HERE / "libvirt-guest", tmp_path, one.levee("volume", "attach", "v")["socket"]]
    with booted(command, tmp_path, tmp_path / "control.in"):
        ping = ("virsh", "qemu-agent-command", "vm1", '{"execute": "guest-ping"}')
        wait_until("libvirt has found the agent", lambda: run(*ping).returncode == 0)
        check_freezing(one)
        assert "does not run on this host" in refusal(one, "snapshot", "create", "v@x", "--freeze", "--domain", "vm2")

        # A guest that is paused while it is frozen is thawed when it resumes.
        keep = [BIN / "levee", "--dir", one.directory, "snapshot", "create", "v@x", "--freeze", "--domain", "vm1"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with subprocess.Popen([*keep, "--keeper", "--timeout", "1h"], env=clean_environment(), **pipes) as keeper:
            try:
                assert keeper.stdout.readline() == "frozen\n"
                succeed("virsh", "suspend", "vm1")
                keeper.stdin.close()
                assert "not running" in keeper.stdout.readline()
                succeed("virsh", "resume", "vm1")
                assert keeper.stdout.readline() == "thawed\n"
            finally:
                keeper.kill()
