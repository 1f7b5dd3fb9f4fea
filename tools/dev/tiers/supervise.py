"""supervise.py SECONDS COMMAND...: runs a command with a timeout, then stops every process that it left behind.

Daemons leave their process group, and a test that is killed cannot stop them. As a subreaper, this process becomes
their parent. It signals only its own children, whose ids cannot be reused before it has reaped them.
"""

import contextlib
import ctypes
import os
import signal
import sys
import time
from pathlib import Path

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
STOP_SIGNALS = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
# Time for a test to unmount its volumes and stop its cluster.
CLEANUP_S = 150
# Time between SIGTERM and SIGKILL for what is left, and for the SIGKILL to take effect.
GRACE_S = 10
POLL_S = 0.05
TIMED_OUT = 124


def children() -> list[int]:
    return [int(pid) for pid in Path("/proc/thread-self/children").read_text().split()]


def reap() -> dict[int, int]:
    """Returns the exit statuses of the children that have ended, as a shell reports them."""
    ended = {}
    for child in children():
        pid, status = os.waitpid(child, os.WNOHANG)
        if pid:
            code = os.waitstatus_to_exitcode(status)
            ended[pid] = code if code >= 0 else 128 - code
    return ended


def wait(command: int, seconds: float, stop_signals: set[signal.Signals]) -> int | None:
    """Returns the command's exit status, or None after the timeout or one of the signals."""
    deadline = time.monotonic() + seconds
    while (status := reap().get(command)) is None:
        received = signal.sigtimedwait(stop_signals | {signal.SIGCHLD}, max(0, deadline - time.monotonic()))
        if received is None:
            print(f"timed out after {seconds:g} s", flush=True)
        if received is None or received.si_signo != signal.SIGCHLD:
            return None
    return status


def stop_children() -> None:
    for number in (signal.SIGTERM, signal.SIGKILL):
        deadline = time.monotonic() + GRACE_S
        signalled: set[int] = set()
        while (left := set(children())) and time.monotonic() < deadline:
            for pid in left - signalled:
                # A child of sudo belongs to root.
                with contextlib.suppress(PermissionError):
                    os.kill(pid, number)
                    os.kill(pid, signal.SIGCONT)
            signalled |= left
            time.sleep(POLL_S)
            reap()


def prctl(option: int, value: int) -> None:
    if ctypes.CDLL(None, use_errno=True).prctl(option, ctypes.c_ulong(value)) != 0:
        raise OSError(ctypes.get_errno(), "prctl")


def main(seconds: str, *arguments: str) -> int:
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS | {signal.SIGCHLD})
    prctl(PR_SET_CHILD_SUBREAPER, 1)
    prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    # Python ignores some signals, and so does a shell for its background jobs. The command must not inherit that.
    defaults = STOP_SIGNALS | {signal.SIGPIPE, signal.SIGXFSZ, signal.SIGQUIT}
    no_input = [(os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0)]
    command = os.posix_spawnp(
        arguments[0], arguments, os.environ, file_actions=no_input, setpgroup=0, setsigmask=(), setsigdef=defaults
    )
    status = wait(command, float(seconds), STOP_SIGNALS)
    if status is None:
        os.killpg(command, signal.SIGTERM)
        wait(command, CLEANUP_S, set())
    stop_children()
    return TIMED_OUT if status is None else status


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
