"""Runs commands to completion."""

import os
import subprocess
from typing import Any

from framework.wait import TIMEOUT_S, Failed


def clean_environment() -> dict[str, str]:
    """The caller's settings are for another cluster."""
    return {name: value for name, value in os.environ.items() if not name.startswith("LEVEE_")}


def run(*command: object, timeout: float = TIMEOUT_S, **options: Any) -> subprocess.CompletedProcess[str]:
    """The options are those of `subprocess.run`."""
    options |= {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
    return subprocess.run(list(map(str, command)), check=False, timeout=timeout, **options)


def succeed(*command: object, **options: Any) -> str:
    """Runs a command that must succeed, and returns its output."""
    done = run(*command, **options)
    if done.returncode != 0:
        raise Failed(f"`{' '.join(done.args)}` exited with status {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout
