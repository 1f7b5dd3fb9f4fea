"""Runs steps side by side, as far as their resources allow."""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import supervise

# How many steps may use each resource at once. Most tests wait for daemons, so three of them fit on two cores. One step
# that only computes takes the idle time, at a lower priority. Loop devices belong to the whole machine, and daemons
# in an emulated guest time out beside a second guest.
CAPACITY = {"daemons": 3, "compute": 1, "devices": 1, "guest": 1}


@dataclass
class Step:
    name: str
    command: list[str]
    resources: set[str] = field(default_factory=set)
    # Further names that select the step.
    subjects: set[str] = field(default_factory=set)
    # A last resort: nextest and pytest have a shorter timeout for each test.
    timeout_s: float = 5 * 3600


@dataclass
class Outcome:
    step: str
    passed: bool
    elapsed_s: float
    cpu_s: float

    def __str__(self) -> str:
        how = "passed in" if self.passed else "FAILED after"
        return f"{self.step:<32} {how} {self.elapsed_s:.0f} s ({self.cpu_s:.0f} s of CPU)"


@dataclass
class Job:
    step: Step
    process: subprocess.Popen[bytes]
    begun: float


def start(step: Step, logs: Path) -> Job:
    supervisor = [sys.executable, supervise.__file__, str(step.timeout_s)]
    priority = ["nice", "-n", "3"] if "compute" in step.resources else []
    with open(logs / f"{step.name}.log", "wb") as log:
        command = [*supervisor, *priority, *step.command]
        process = subprocess.Popen(command, stdout=log, stderr=log, process_group=0)
    return Job(step, process, time.monotonic())


def run(steps: list[Step], logs: Path, report: Callable[[Outcome], None]) -> None:
    """Starts the steps in their order, passing over those that must wait. An exception stops all running ones."""
    waiting = list(steps)
    jobs: dict[int, Job] = {}

    def is_free(resource: str) -> bool:
        return sum(resource in job.step.resources for job in jobs.values()) < CAPACITY[resource]

    # The processes of a killed supervisor become children of this one.
    supervise.prctl(supervise.PR_SET_CHILD_SUBREAPER, 1)
    try:
        while waiting or jobs:
            for step in list(waiting):
                if all(map(is_free, step.resources)):
                    waiting.remove(step)
                    job = start(step, logs)
                    jobs[job.process.pid] = job
            pid, status, usage = os.wait4(-1, 0)
            if ended := jobs.pop(pid, None):
                ended.process.returncode = os.waitstatus_to_exitcode(status)
                elapsed_s = time.monotonic() - ended.begun
                report(Outcome(ended.step.name, status == 0, elapsed_s, usage.ru_utime + usage.ru_stime))
    finally:
        if jobs:
            print("waiting for clean-up:", *(job.step.name for job in jobs.values()), file=sys.stderr)
        for job in jobs.values():
            job.process.send_signal(signal.SIGTERM)
        for job in jobs.values():
            job.process.wait()
        supervise.stop_children()
