"""Runs a test that is a program of its own."""

import os
import re
import signal
import subprocess
import tempfile
import time
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

POLL_S = 0.2
# Time for a terminated program to clean up before it is killed.
CLEANUP_S = 120
INTERRUPTIONS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGALRM)


def run(command, environment):
    """Shows the program's output. It fails the test by its exit status, and skips it by printing `SKIPPED: REASON`."""
    # A file, because a daemon that the program leaves behind would keep a pipe open.
    with tempfile.NamedTemporaryFile("a") as log, open(log.name, errors="replace") as reader:
        try:
            with started(command, env=environment, stdout=log, stderr=log) as process:
                while not has_ended(process):
                    print(reader.read(), end="", flush=True)
        finally:
            print(reader.read(), end="", flush=True)
        reader.seek(0)
        reasons = re.findall(r"SKIPPED: (.*)", reader.read())
    if process.returncode != 0:
        pytest.fail(f"{command[0]} exited with status {process.returncode}", pytrace=False)
    if reasons:
        pytest.skip("; ".join(reasons))


@contextmanager
def started(command, **options):
    """Yields a process in its own process group. The group is terminated if the process still runs at the end.

    A shell runs its traps only after its foreground command has exited, so the whole group needs the signal. Signals to
    pytest's group do not reach it, so no second one interrupts its cleanup.
    """
    process = None
    try:
        # An exception inside Popen would lose a process that already runs.
        with interruptions_deferred():
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, process_group=0, **options)
        yield process
    finally:
        if process and process.poll() is None:
            terminate_group(process.pid)
            process.wait()


@contextmanager
def interruptions_deferred():
    """Runs the signal handlers after the block. A signal mask would not do, because children inherit it."""
    received = []
    handled = [number for number in INTERRUPTIONS if callable(signal.getsignal(number))]
    handlers = {number: signal.signal(number, lambda number, _frame: received.append(number)) for number in handled}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        for number in received:
            signal.raise_signal(number)


def terminate_group(group):
    """The leader must not have been reaped: it keeps the group's id from being reused."""
    os.killpg(group, signal.SIGTERM)
    os.killpg(group, signal.SIGCONT)
    deadline = time.monotonic() + CLEANUP_S
    while has_live_members(group) and time.monotonic() < deadline:
        time.sleep(POLL_S)
    os.killpg(group, signal.SIGKILL)


def has_live_members(group):
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            state, _parent, its_group, *_ = Path("/proc", pid, "stat").read_bytes().rpartition(b")")[2].split()
            if int(its_group) == group and state != b"Z":
                return True
    return False


def has_ended(process):
    try:
        process.wait(POLL_S)
    except subprocess.TimeoutExpired:
        return False
    return True
