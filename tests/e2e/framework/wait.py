"""Waiting for a condition. Scripts import this too, so it does not depend on pytest."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")
# Only a hang takes this long.
TIMEOUT_S = 120


class Failed(AssertionError):
    """An operation did not do what it should."""


class Pending(str):
    """A false result of a condition, with a text for the timeout's message."""

    def __bool__(self) -> bool:
        return False


def wait_until(what: str, condition: Callable[[], T], seconds: float = TIMEOUT_S, interval_s: float = 0.1) -> T:
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + seconds
    while not (found := condition()):
        if time.monotonic() >= deadline:
            details = f"\n{found}" if isinstance(found, Pending) else ""
            raise Failed(f"timed out after {seconds} s: {what}{details}")
        time.sleep(interval_s)
    return found
