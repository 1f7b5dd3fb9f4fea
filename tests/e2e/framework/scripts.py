"""Runs a test that is a program of its own."""

import re
import subprocess
import tempfile

import pytest

POLL_S = 0.2


def run(command, environment):
    """Shows the program's output. It fails the test by its exit status, and skips it by printing `SKIPPED: REASON`."""
    # A file, because a daemon that the program leaves behind would keep a pipe open.
    with tempfile.NamedTemporaryFile("a") as log, open(log.name, errors="replace") as reader:
        with subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
            try:
                while not has_ended(process):
                    print(reader.read(), end="", flush=True)
            except KeyboardInterrupt:
                # The program got the signal too, and has a cluster to stop.
                process.wait()
                raise
        print(reader.read(), end="", flush=True)
        reader.seek(0)
        reasons = re.findall(r"SKIPPED: (.*)", reader.read())
    if process.returncode != 0:
        pytest.fail(f"{command[0]} exited with status {process.returncode}", pytrace=False)
    if reasons:
        pytest.skip("; ".join(reasons))


def has_ended(process):
    try:
        process.wait(POLL_S)
    except subprocess.TimeoutExpired:
        return False
    return True
