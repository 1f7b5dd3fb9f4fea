"""Advice that is due after days or years. The daemons and commands run under libfaketime."""

import subprocess
from pathlib import Path

import pytest

LIBRARY = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
pytestmark = pytest.mark.skipif(not LIBRARY, reason="needs libfaketime (Debian: faketime)")


@pytest.fixture(autouse=True)
def shared_memory(monkeypatch):
    """Otherwise each process creates files in /dev/shm, and leaves them behind. `faketime` removes its own."""
    command = ["faketime", "-f", "+0", "sh", "-c", 'echo "$FAKETIME_SHARED"; exec cat']
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as owner:
        monkeypatch.setenv("FAKETIME_SHARED", owner.stdout.readline().strip())
        yield


def restart_on_day(admin, day):
    admin.levee("down")
    admin.variables = {
        "LD_PRELOAD": str(LIBRARY),
        "FAKETIME": f"{day:+}d",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        "NO_FAKE_STAT": "1",
    }
    admin.levee("up --detach")


def test_advice_overdue_backup(start):
    admin = start(1)
    admin.back_up_metadata()
    for day, choice in (2, "meta backup"), (4, "meta forget-backup"):
        restart_on_day(admin, day)
        admin.follow("has not been backed up", choice)
        admin.sees_all_well()


def snapshots(admin):
    return [snapshot["name"] for snapshot in admin.levee("snapshot list v")]


def test_advice_overdue_schedule(start):
    admin = start(1, size="512M")
    admin.fill("v", "--copies 1", mib=16)
    admin.levee("schedule create s v --at @daily --keep-last 1", "cluster limits --warn 1% --full 2%")
    admin.sees("cluster is full")
    # A new leader runs the schedule if the node has not yet reported that it is full. Then the next day has to do.
    for day in range(2, 10):
        before = snapshots(admin)
        restart_on_day(admin, day)
        admin.sees("cluster is full")
        if snapshots(admin) == before:
            break
    condition = admin.sees("schedule s is overdue")
    admin.levee("cluster limits --warn 80% --full 95%")
    admin.paste(condition, "schedule run")
    admin.sees_all_well()
    assert snapshots(admin) != before


def test_advice_expiring_ca(start):
    """The cluster ages in steps, because its daemons must renew their certificates every year."""
    admin = start(1)
    for day in [*range(355, 30 * 365, 355), 30 * 365 - 7]:
        admin.shell(f"umask 077 && {admin.program} token create day-{day} --role admin --expires 365d >new.token")
        admin.shell("mv new.token admin.token")
        restart_on_day(admin, day)
        admin.sees_end_of("certificate of (meta|node)")
    admin.run_advice("certificate of CA", "ca add")
    assert admin.run_advice("certificate of CA", "ca show").count("BEGIN CERTIFICATE") == 2
    admin.run_advice("certificate of CA", "ca switch")
    admin.follow("certificate of CA", "ca retire")
