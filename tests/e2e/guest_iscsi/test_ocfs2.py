"""Two guests share a volume through QEMU's iSCSI client: reservations, and OCFS2 while the serving node is killed."""

import time
from contextlib import ExitStack, contextmanager

import pytest
from guest_iscsi import guests
from guest_iscsi.guests import run_on_all
from guest_iscsi.targets import FLOATING_PORTAL, VOLUME, running

# Types of reservations.
WRITE_EXCLUSIVE, WRITE_EXCLUSIVE_REGISTRANTS_ONLY = 1, 5
# Per guest: before the kill, while the node is dead, and after its return.
FILES = 10


def disk_options(targets, number):
    """The part of the output of `levee qemu` that describes the disk."""
    initiator, secret = f"iqn.2026-01.com.example:guest-{number}", str(targets.directory / f"guest-{number}.secret")
    targets.levee("volume", "allow", VOLUME, initiator, "--by-name", "--save-secret", secret)
    options = ("--initiator", initiator, "--secret-file", secret, "--portal", FLOATING_PORTAL)
    command = targets.levee("qemu", VOLUME, *options)["command"]
    first = next(index for index, word in enumerate(command) if word.startswith("secret,"))
    return command[first - 1 :]


def network_options(number):
    """A cable between the guests, for OCFS2's lock manager. The ports are free in the test's namespace."""
    cable = f"socket,id=net,localaddr=127.0.0.1:{7000 + number},udp=127.0.0.1:{7003 - number}"
    return ["-netdev", cable, "-device", f"virtio-net-pci,netdev=net,mac=52:54:00:00:00:0{number},romfile="]


@contextmanager
def boot(targets, number):
    options = disk_options(targets, number) + network_options(number)
    with guests.boot(targets.directory, "ocfs2", options, number) as guest:
        # QEMU does not repeat its first login, which fails if it loses a race for the volume to another portal.
        guest.finish()
        yield guest


def register(guest):
    guest.run("persist --out --register --param-sark=$NUMBER")


def preempt(guest, kind):
    guest.run(f"persist --out --preempt --param-rk=$NUMBER --param-sark=$((3 - NUMBER)) --prout-type={kind}")


def check_only_writer(holder, other):
    holder.run("write_block")
    status, output = other.attempt("write_block")
    # Linux reports a reservation conflict as EBADE.
    assert status != 0 and "Invalid exchange" in output
    other.run("dd if=$DISK of=/dev/null bs=4k count=1 iflag=direct")
    other.run("dmesg -c")


def reserve(first, second):
    """Leaves both guests registered and able to write, with the second as the holder."""
    register(first)
    first.run(f"persist --out --reserve --param-rk=$NUMBER --prout-type={WRITE_EXCLUSIVE}")
    check_only_writer(first, second)
    register(second)
    preempt(second, WRITE_EXCLUSIVE_REGISTRANTS_ONLY)
    check_only_writer(second, first)
    register(first)
    shown = first.run("reservations")
    assert "2 registered reservation keys" in shown and "Key=0x2" in shown and "registrants only" in shown
    return shown


def write_through_failover(targets, both):
    run_on_all(both, f"start_writer; await_files {FILES}")
    targets.wait_until_healthy()
    node, begun = targets.serving_node(), time.monotonic()
    targets.kill_node(node)
    # The first file may have been complete before the kill.
    run_on_all(both, "await_files 2")
    print(f"{node} killed; both guests write again within {time.monotonic() - begun:.1f} s")
    assert targets.serving_node() != node
    run_on_all(both, f"await_files {FILES}")
    targets.start_all()
    run_on_all(both, f"await_files {FILES}")
    written = run_on_all(both, "stop_writer")
    checked = run_on_all(both, "md5sum -c /mnt/sums-$((3 - NUMBER))")
    assert [output.count(": OK") for output in reversed(checked)] == list(map(int, written))
    print(f"the guests wrote {' and '.join(written)} files, and verified each other's")


def check_file_system(guest):
    output = guest.run("fsck.ocfs2 -fn $DISK")
    # Each finding is printed with its code in brackets.
    assert "All passes succeeded" in output and "[" not in output


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.slow
def test_ocfs2(cluster):
    with running(cluster, "1G") as targets, ExitStack() as stack:
        targets.levee("volume", "share", VOLUME)
        first, second = both = [stack.enter_context(boot(targets, number)) for number in (1, 2)]
        run_on_all(both, "await_disk; join_cluster")
        reservations = reserve(first, second)

        first.run("mkfs.ocfs2 --quiet --block-size 4K --node-slots 2 --journal-options size=16M $DISK")
        for guest in both:
            guest.run("mount.ocfs2 $DISK /mnt")
        write_through_failover(targets, both)
        for guest in both:
            guest.run("umount /mnt")
            assert not guest.kernel_errors()
        check_file_system(first)

        assert run_on_all(both, "reservations") == [reservations] * 2
        preempt(first, WRITE_EXCLUSIVE)
        check_only_writer(first, second)
