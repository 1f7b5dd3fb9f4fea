"""The fixtures themselves."""

import os
import signal
import subprocess
import sys

import pytest
from framework import scripts
from framework.paths import ROOT
from framework.wait import Failed, Pending, wait_until

HANGING_TEST = """
import pathlib, pytest

@pytest.fixture
def resource():
    yield
    pathlib.Path("torn-down").touch()

def test_hang(resource, script):
    script("hang")
"""
# Its cleanup sends pytest a second signal if REPEAT names one.
HANGING_SCRIPT = """#!/bin/bash
trap '[ -z "$REPEAT" ] || kill -s "$REPEAT" $PPID; touch cleaned' EXIT
trap 'exit 143' TERM
sh -c ': >started; exec sleep infinity'
"""


def test_two_clusters(cluster):
    first, second = (cluster("--nodes", "1", "--disk-size", "512M") for _ in range(2))
    first.levee("volume", "create", "disk", "--size", "16M", "--copies", "1")
    assert [volume["name"] for volume in first.levee("volume", "list")] == ["disk"]
    assert second.levee("volume", "list") == []


@pytest.mark.fast
def test_wait_until() -> None:
    assert wait_until("a result", iter([None, Pending("not yet"), 7]).__next__, interval_s=0) == 7
    with pytest.raises(Failed, match="after 0 s: a result\nnot yet$"):
        wait_until("a result", lambda: Pending("not yet"), 0)


@pytest.mark.fast
def test_script_outcomes(capsys):
    def run(text):
        scripts.run(["sh", "-c", text], None)

    run("echo fine")
    with pytest.raises(pytest.skip.Exception, match="needs root"):
        run("echo 'SKIPPED: needs root' >&2")
    with pytest.raises(pytest.fail.Exception, match="status 3"):
        run("echo 'SKIPPED: a part'; exit 3")
    assert capsys.readouterr().out == "fine\nSKIPPED: needs root\nSKIPPED: a part\n"


@pytest.mark.fast
def test_interruptions(tmp_path):
    # SIGALRM makes the timeout expire, without a race against the script's start.
    for number, report in (signal.SIGALRM, "Timeout"), (signal.SIGINT, "SIGINT"), (signal.SIGTERM, "SIGTERM"):
        directory = tmp_path / str(number.value)
        assert report in interrupt_hanging_test(directory, number)
        assert (directory / "cleaned").exists() and (directory / "torn-down").exists(), number.name


@pytest.mark.fast
def test_interrupted_start(monkeypatch, request):
    processes = []

    class Interrupted(subprocess.Popen):
        def __init__(self, *arguments, **options):
            super().__init__(*arguments, **options)
            processes.append(self)
            signal.raise_signal(signal.SIGINT)

    handler = signal.signal(signal.SIGINT, signal.default_int_handler)
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, handler))
    monkeypatch.setattr(subprocess, "Popen", Interrupted)
    with pytest.raises(KeyboardInterrupt), scripts.started(["sleep", "60"]):
        pass
    assert processes[0].poll() == -signal.SIGTERM


def interrupt_hanging_test(directory, number):
    """Returns pytest's output."""
    directory.mkdir()
    (directory / "conftest.py").write_text((ROOT / "tests/e2e/conftest.py").read_text())
    (directory / "test_hang.py").write_text(HANGING_TEST)
    (directory / "hang").write_text(HANGING_SCRIPT)
    (directory / "hang").chmod(0o755)
    command = [sys.executable, "-m", "pytest", "-c", ROOT / "tests/e2e/pyproject.toml", "--confcutdir=.", "."]
    inherited = ("CARGO_TARGET_DIR", "LEVEE_LOCKED_TARGET", "PATH", "PYTHONPYCACHEPREFIX")
    environment = {name: os.environ[name] for name in inherited if name in os.environ}
    environment["REPEAT"] = "" if number == signal.SIGALRM else number.name
    with scripts.started(command, cwd=directory, env=environment, stdout=subprocess.PIPE, text=True) as process:
        wait_until("the script's start", lambda: (directory / "started").exists() or process.poll() is not None)
        os.killpg(process.pid, number)
        output = process.communicate()[0]
    assert process.returncode > 0, output
    return output
