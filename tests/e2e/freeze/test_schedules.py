"""Guests are known by their names, and frozen for the snapshots of a schedule. QEMU is paused; its agent is a mock."""

import shutil
from contextlib import contextmanager

import pytest
from framework import scripts
from framework.agent import FREEZE, THAW, serving
from framework.commands import clean_environment, run
from framework.disks import refusal
from framework.paths import BIN
from framework.wait import wait_until

pytestmark = pytest.mark.skipif(not shutil.which("qemu-system-x86_64"), reason="needs QEMU")


@contextmanager
def guest(cluster, name, volumes, agent=None):
    command = ["qemu-system-x86_64", "-S", "-display", "none", "-name", f"guest={name},debug-threads=on", "-m", "32M"]
    command += ["-object", "memory-backend-memfd,id=mem,size=32M,share=on", "-machine", "q35,memory-backend=mem"]
    for volume in volumes:
        cluster.levee("volume", "create", volume, "--size", "32M", "--copies", "1")
        command += ["-chardev", f"socket,id={volume},path={cluster.levee('volume', 'attach', volume)['socket']}"]
        command += ["-device", f"vhost-user-blk-pci,chardev={volume}"]
    if agent:
        command += ["-chardev", f"socket,id=agent,path={agent},server=on,wait=off", "-device", "virtio-serial"]
        command += ["-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"]
    with scripts.started(command):
        for volume in volumes:
            wait_until("QEMU is connected", lambda volume=volume: front_end(cluster, volume)["can_migrate"])
        if agent:
            agent.unlink()
        yield


def front_end(cluster, volume):
    return cluster.levee("volume", "show", volume)["attachment"]["report"]["front_end"]


@pytest.fixture
def one(cluster):
    return cluster("--nodes", "1", "--disk-size", "2G")


@pytest.mark.fast
def test_guest_names(one, tmp_path):
    with guest(one, "web", ["v"], tmp_path / "agent"), serving(tmp_path / "agent") as agent, guest(one, "db", ["w"]):
        assert " web " in one.output("volume", "list")
        assert "guest 'web' (process " in one.output("volume", "show", "v")
        assert "guest 'db'" in refusal(one, "volume", "detach", "w")
        one.levee("snapshot", "create", "v@a", "--freeze")
        assert agent.calls[-2:] == [FREEZE, THAW]
        assert "has no guest agent" in refusal(one, "snapshot", "create", "w@a", "--freeze")


@pytest.mark.slow
def test_scheduled_freeze(one, tmp_path):
    with (
        guest(one, "web", ["v1", "v2"], tmp_path / "agent"),
        serving(tmp_path / "agent") as agent,
        guest(one, "db", ["w"]),
    ):
        one.levee("volume", "create", "idle", "--size", "32M", "--copies", "1")
        one.levee("schedule", "create", "often", "*", "--at", "* * * * *", "--keep-last", "1", "--freeze")
        wait_until("a run is due", lambda: one.levee("schedule", "list")[0].get("freeze_due_at"))
        for _ in range(2):
            done = run(BIN / "levee", "--dir", one.directory, "schedule", "freeze", env=clean_environment())
            assert done.returncode == 1 and "guest 'db'" in done.stderr, done
        assert "exists already" in refusal(one, "schedule", "run", "often")
        assert (agent.calls.count(FREEZE), agent.is_frozen) == (1, False)

        problem = wait_until("the leader's run", lambda: one.levee("schedule", "list")[0]["problem"], 300, 1)
        assert problem == "snapshots were taken without freezing: w"
        snapshots = one.levee("snapshot", "list")
        frozen = {it["volume"]: "levee.frozen" in it.get("labels", {}) for it in snapshots}
        assert frozen == {"v1": True, "v2": True, "w": False, "idle": False}
        assert len(snapshots) == 4 and len({it["name"] for it in snapshots}) == 1
        assert "levee-freeze.timer" in run(BIN / "levee", "--dir", one.directory, "doctor").stdout
