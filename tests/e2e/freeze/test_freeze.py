"""`levee snapshot create --freeze` for guests, with a mock of the agent that fails and hangs."""

import os
import signal
import subprocess
import sys
import threading
from contextlib import contextmanager

import pytest
from framework.agent import FREEZE, THAW, keepers, serving
from framework.commands import clean_environment
from framework.disks import refusal
from framework.paths import BIN
from framework.wait import wait_until

ONE_NODE = ("--nodes", "1", "--disk-size", "2G")
# Takes the arguments of the real one, and passes the request on to the socket that is the domain's name.
VIRSH = f"""#!{sys.executable}
import socket, sys
_, quiet, command, option, domain, *rest = sys.argv
if command == "domstate":
    sys.exit(print("running"))
with socket.socket(socket.AF_UNIX) as agent:
    agent.connect(domain)
    agent.sendall(rest[2].encode() + b"\\n")
    response = agent.makefile().readline()
sys.exit("error: " + response if '"error"' in response else print(response))
"""


@pytest.fixture
def agent(tmp_path):
    with serving(tmp_path / "agent") as agent:
        yield agent


@pytest.fixture
def one(cluster):
    one = cluster(*ONE_NODE)
    one.levee("volume", "create", "v", "--size", "32M", "--copies", "1")
    return one


def create(name, agent, *options):
    return ("snapshot", "create", f"v@{name}", "--freeze", "--agent", str(agent.path), *options)


def snapshots(one):
    return [snapshot["name"] for snapshot in one.levee("snapshot", "list") if snapshot["state"] == "done"]


@pytest.mark.fast
def test_freeze(one, agent, tmp_path, monkeypatch):
    seen = []
    agent.before = dict.fromkeys((FREEZE, THAW), lambda: seen.append(snapshots(one)))
    one.levee(*create("a", agent))
    assert (seen, agent.is_frozen) == ([[], ["a"]], False)

    (tmp_path / "virsh").write_text(VIRSH)
    (tmp_path / "virsh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    agent.failures[THAW] = 1
    one.levee("snapshot", "create", "v@b", "--freeze", "--domain", agent.path)
    assert (seen[2:], agent.is_frozen) == ([["a"], ["a", "b"], ["a", "b"]], False)


def test_freeze_with_a_token_from_a_pipe(one, agent):
    command = [BIN / "levee", "--dir", one.directory, "--token-file", "/dev/stdin", *create("a", agent)]
    subprocess.run(command, input=(one.directory / "admin.token").read_bytes(), env=clean_environment(), check=True)
    assert agent.calls[-2:] == [FREEZE, THAW]


def test_freeze_thaws_after_errors(one, agent, tmp_path):
    one.levee("snapshot", "create", "v@a")
    assert "already" in refusal(one, *create("a", agent))
    assert agent.calls[-2:] == [FREEZE, THAW] and not agent.is_frozen

    agent.failures[FREEZE] = 1
    assert "the hook has failed" in refusal(one, *create("b", agent))
    assert not agent.is_frozen

    agent.calls.clear()
    assert "does not run" in refusal(one, *create("b", agent, "--agent", tmp_path / "missing"))
    assert agent.calls[-2:] == [FREEZE, THAW] and not agent.is_frozen

    agent.is_frozen = True
    assert "frozen already" in refusal(one, *create("b", agent))
    assert agent.is_frozen and snapshots(one) == ["a"]

    agent.is_frozen = False
    agent.before[THAW] = lambda: setattr(agent, "is_frozen", False)
    assert "did not stay frozen" in refusal(one, *create("b", agent))
    refusal(one, "snapshot", "create", "v@c", "--agent", agent.path, status=2)


@pytest.mark.parametrize("hung", [FREEZE, THAW])
def test_freeze_thaws_after_a_hang(one, agent, hung):
    resumed = threading.Event()
    agent.before[hung] = resumed.wait
    try:
        assert "may still be frozen" in refusal(one, *create("a", agent, "--timeout", "5s"))
    finally:
        resumed.set()
    agent.wait_thawed()
    assert snapshots(one) == ([] if hung == FREEZE else ["a"])


@contextmanager
def held_after_freeze(one, agent, *options):
    """Yields a command that is stopped while its guest is frozen."""
    started, stopped = threading.Event(), threading.Event()
    agent.calls.clear()
    agent.before[FREEZE] = lambda: (started.set(), stopped.wait())
    command = [BIN / "levee", "--dir", one.directory, *create("a", agent, *options)]
    with subprocess.Popen(command, env=clean_environment(), process_group=0, stderr=subprocess.DEVNULL) as process:
        try:
            wait_until("the freeze", started.is_set)
            process.send_signal(signal.SIGSTOP)
            stopped.set()
            wait_until("the guest is frozen", lambda: agent.is_frozen)
            yield process
        finally:
            stopped.set()
            process.kill()


def test_freeze_thaws_after_signals(one, agent):
    for number in (signal.SIGINT, signal.SIGKILL, signal.SIGTERM):
        with held_after_freeze(one, agent, "--timeout", "1h") as command:
            if number == signal.SIGTERM:
                # As when systemd stops a unit.
                (keeper,) = keepers(agent.path)
                os.kill(int(keeper.name), number)
            os.killpg(command.pid, number)
            command.send_signal(signal.SIGCONT)
            agent.wait_thawed()
        if snapshots(one):
            one.levee("snapshot", "delete", "v@a")
    # A command that is stopped, as by Ctrl-Z, does not keep the guest beyond its timeout.
    with held_after_freeze(one, agent, "--timeout", "5s"):
        agent.wait_thawed()
