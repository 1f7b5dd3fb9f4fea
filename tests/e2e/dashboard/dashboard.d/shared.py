"""What all parts of the test use: how it waits, and how it fails."""

import time

# Only a hang takes that long.
PATIENCE_S = 120


def wait_for(what, look):
    end = time.monotonic() + PATIENCE_S
    while time.monotonic() < end:
        found = look()
        if found:
            return found
        time.sleep(0.1)
    raise SystemExit(f"dashboard-test: waited {PATIENCE_S} s for {what}, in vain")


def check(is_so, what):
    if not is_so:
        raise SystemExit(f"dashboard-test: {what}")
