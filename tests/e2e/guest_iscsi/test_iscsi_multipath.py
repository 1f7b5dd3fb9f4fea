"""A guest with dm-multipath verifies its disk while the target that serves it is cut off, frozen or killed.

ROUNDS is the number of each. MAX_PAUSE_S limits the latency of every request; it needs an otherwise idle machine.
"""

import os
import time
from contextlib import contextmanager

import pytest
from guest_iscsi import guests
from guest_iscsi.guests import INITIATOR, NETWORK, PASS_REQUESTS, RESUMED_REQUESTS
from guest_iscsi.network import HOSTS
from guest_iscsi.targets import PORT, VOLUME, Targets, running


def cut_off(targets, node):
    return targets.network.cut_off(node)


@contextmanager
def killed(targets, node):
    targets.kill_target(node)
    yield
    targets.start_all()


FAULTS = {"cut off": cut_off, "frozen": Targets.frozen, "killed": killed}


def survive(targets, guest, name):
    """The fault lasts until the guest goes on, so that must be through another node."""
    targets.wait_until_healthy()
    guest.run(f"await has_paths {len(HOSTS)}; await_requests {PASS_REQUESTS}")
    node, begun = targets.serving_node(), time.monotonic()
    with FAULTS[name](targets, node):
        guest.run(f"await_requests {RESUMED_REQUESTS}")
        seconds, successor = time.monotonic() - begun, targets.serving_node()
    print(f"{node}: {name}; I/O resumes through {successor} within {seconds:.1f} s")
    assert successor != node


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.slow
def test_iscsi_multipath(cluster):
    rounds = int(os.environ.get("ROUNDS") or 1)
    with running(cluster, "64M") as targets, guests.boot(targets.directory, "iscsi", NETWORK) as guest:
        login = targets.levee("volume", "allow", VOLUME, INITIATOR)
        guest.run(f"start_initiator {INITIATOR} {login['secret']}; start_multipath")
        for host in HOSTS.values():
            guest.run(f"log_in {login['target']} {host}:{PORT} None")
        guest.run(f"await has_paths {len(HOSTS)}; start_fio dm-0")
        for name in list(FAULTS) * rounds:
            survive(targets, guest, name)
        guest.run(f"await_requests {PASS_REQUESTS}")
        pause_s = guest.stop_fio()
        print(f"{rounds} rounds of each fault: the longest pause was {pause_s:.1f} s")
        # Single paths may fail requests, which are then repeated on others.
        assert not guest.kernel_errors("dm-")
        assert pause_s <= float(os.environ.get("MAX_PAUSE_S") or "inf")
