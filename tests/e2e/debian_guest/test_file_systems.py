"""ext4, XFS and Btrfs on encrypted clones, while snapshots come and go and daemons are killed."""

import itertools
import time

import pytest
from debian_guest.machine import SCRIPTS
from framework.wait import wait_until

pytestmark = [pytest.mark.root, pytest.mark.guest, pytest.mark.slow]

# In the order of the guest's disks.
KINDS = ("ext4", "xfs", "btrfs")
DAEMONS = ("node-1", "node-2", "meta-1", "node-3")
KEPT_SNAPSHOTS = 3
STRESS_TIMEOUT_S = 1800


def boot(machine, own, role):
    """Each volume has its gateway on another node."""
    attach = [("volume", "attach", f"{role}-{kind}", "--node", f"node-{n}") for n, kind in enumerate(KINDS, 1)]
    machine.boot(**{kind: own.levee(*command)["socket"] for kind, command in zip(KINDS, attach, strict=True)})


def for_all(function):
    return f". {SCRIPTS}/file_systems.sh && for_all {function}"


def disturb(machine, own):
    """Returns the number of the last snapshot that was taken while the guest's command ran."""
    volumes, deadline = [f"clone-{kind}" for kind in KINDS], time.monotonic() + STRESS_TIMEOUT_S
    for number, daemon in enumerate(itertools.cycle(DAEMONS)):
        assert time.monotonic() < deadline, "the guest has stalled"
        for volume in volumes:
            own.levee("snapshot", "create", f"{volume}@s{number}")
            if number >= KEPT_SNAPSHOTS:
                own.levee("snapshot", "delete", f"{volume}@s{number - KEPT_SNAPSHOTS}")
        if machine.console.has_result():
            return number - 1
        own.kill(daemon)
        # The guest goes on with the other copies, which this one then lacks.
        machine.console.has_result(within_s=3)
        own.levee("up", "--detach")
        wait_until("all copies", lambda: all(map(own.is_healthy, volumes)), 300, 1)
        machine.console.has_result(within_s=3)


def test_file_systems(machine, cluster):
    own = cluster("--nodes", "3", "--disk-size", "16G")
    for kind in KINDS:
        own.levee("volume", "create", f"base-{kind}", "--size", "2G", "--encrypt")
    boot(machine, own, "base")
    machine.run(for_all("create"))
    machine.shut_down()
    for kind in KINDS:
        own.levee("snapshot", "create", f"base-{kind}@made")
        own.levee("volume", "create", f"clone-{kind}", "--from", f"base-{kind}@made")
        assert own.levee("volume", "show", f"clone-{kind}")["encryption"]

    boot(machine, own, "clone")
    machine.start(for_all("stress"))
    last = disturb(machine, own)
    machine.finish()
    print(f"{last + 1} daemons were killed")
    assert last >= len(DAEMONS), "not every daemon was killed under load"
    machine.run(for_all("judge"))
    machine.shut_down()

    for kind in KINDS:
        own.levee("volume", "verify", f"clone-{kind}")
        own.levee("volume", "create", f"crashed-{kind}", "--from", f"clone-{kind}@s{last - 1}")
    boot(machine, own, "crashed")
    machine.run(for_all("judge"))
    machine.shut_down()
