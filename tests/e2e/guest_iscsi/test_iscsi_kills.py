"""A guest with open-iscsi verifies its disk while targets and storage daemons are killed.

ROUNDS is the number of kills. MAX_PAUSE_S limits the latency of every request; it needs an otherwise idle machine.
"""

import itertools
import os
import time

import pytest
from guest_iscsi import guests
from guest_iscsi.guests import INITIATOR, NETWORK, PASS_REQUESTS, RESUMED_REQUESTS
from guest_iscsi.network import HOSTS
from guest_iscsi.targets import FLOATING_PORTAL, PORT, VOLUME, Targets, running

MIB = 1 << 20
KEY = "0x1e7ee"


def restart_target(targets, node):
    targets.kill_target(node)
    targets.start_target(node)


def restart_daemon(targets, node):
    targets.kill_daemon(node)
    targets.start_daemons()


# Its name, the fault, and whether another node has to take over. A short run has only the first ones.
FAULTS = (
    ("target killed", Targets.kill_target, True),
    ("daemon killed", Targets.kill_daemon, True),
    ("target and daemon killed", Targets.kill_node, True),
    ("target killed and restarted", restart_target, False),
    ("daemon killed and restarted", restart_daemon, False),
)


def check_discovery(guest, target):
    found = guest.run(f"iscsiadm --mode discovery --type sendtargets --portal {FLOATING_PORTAL} --op nonpersistent")
    for host in HOSTS.values():
        assert f"{host}:{PORT},1 {target}" in found


def check_with_digests(targets, guest, target):
    guest.run(f"log_in {target} {FLOATING_PORTAL} CRC32C")
    assert guest.run("cat /sys/class/iscsi_connection/*/header_digest") == "1"
    guest.run("check_discard")
    assert guest.run("blockdev --getsize64 $DISK") == str(64 * MIB)
    targets.levee("volume", "resize", VOLUME, "--size", "128M")
    guest.run(f"await has_size {128 * MIB}")
    guest.run("dd if=/tmp/expected of=$DISK bs=1M seek=125 oflag=direct")
    guest.run("dd if=$DISK bs=1M skip=125 iflag=direct | cmp - /tmp/expected")
    guest.run("log_out")


def reserve(guest):
    """Reserves with the type Write Exclusive, so that writes fail if a new session does not count as the holder."""
    guest.run(f"persist --out --register --param-sark={KEY}")
    guest.run(f"persist --out --reserve --param-rk={KEY} --prout-type=1")
    shown = guest.run("reservations")
    assert "1 registered reservation key" in shown and f"Key={KEY}" in shown and "type: Write Exclusive" in shown
    return shown


def survive(targets, guest, fault):
    name, inject, must_move = fault
    targets.wait_until_healthy()
    node = targets.serving_node()
    begun = time.monotonic()
    inject(targets, node)
    guest.run(f"await_requests {RESUMED_REQUESTS}")
    seconds = time.monotonic() - begun
    successor = targets.serving_node()
    print(f"{node}: {name}; I/O resumes through {successor} within {seconds:.1f} s")
    assert successor != node or not must_move
    targets.start_all()
    guest.run(f"await_requests {PASS_REQUESTS}")


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.slow
def test_iscsi_kills(cluster):
    rounds = int(os.environ.get("ROUNDS") or 2)
    with running(cluster, "64M") as targets, guests.boot(targets.directory, "iscsi", NETWORK) as guest:
        login = targets.levee("volume", "allow", VOLUME, INITIATOR)
        guest.run(f"start_initiator {INITIATOR} {login['secret']}")
        check_discovery(guest, login["target"])
        check_with_digests(targets, guest, login["target"])
        guest.run(f"log_in {login['target']} {FLOATING_PORTAL} None")
        reservations = reserve(guest)
        guest.run(f"start_fio sda; await_requests {PASS_REQUESTS}")
        for fault in itertools.islice(itertools.cycle(FAULTS), rounds):
            survive(targets, guest, fault)
            assert guest.run("reservations") == reservations
        pause_s = guest.stop_fio()
        print(f"{rounds} kills: the longest pause was {pause_s:.1f} s")
        assert not guest.kernel_errors()
        assert pause_s <= float(os.environ.get("MAX_PAUSE_S") or "inf")
