"""Runs a tier of tests. Each step writes its output to target/test/STEP.log, or to target/test-full/STEP.log."""

import argparse
import fcntl
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

import catalog
import scheduler
from progress import COUNTS, Progress, digest_of_sources
from scheduler import Outcome, Step

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
TAIL_LINES = 60
MAX_REASONS = 5
# BUILT=1 would skip the builds, and make also passes it on in MAKEFLAGS. The others could skip or repeat tests.
IGNORED_VARIABLES = ("BUILT", "MAKEFLAGS", "NEXTEST_RETRIES", "PYTEST_ADDOPTS")


class UsageError(Exception):
    pass


def matches(step: Step, subject: str) -> bool:
    """Whether the subject's words occur in one of the step's names, in the singular or the plural."""

    def words(name: str) -> str:
        return f"-{name}-".replace("_", "-").replace("s-", "-")

    return any(words(subject) in words(name) for name in (step.name, *step.subjects))


def subjects(only: str) -> list[str]:
    wanted = only.replace(",", " ").split()
    if only and not wanted:
        raise UsageError(f"'{only}' names no subject")
    return wanted


def select(steps: list[Step], only: str) -> list[Step]:
    wanted = subjects(only)
    for subject in wanted:
        if not any(matches(step, subject) for step in steps):
            names = " ".join(sorted(step.name for step in steps))
            raise UsageError(f"there is no subject '{subject}'; choose one of these steps, or a word of one: {names}")
    return [step for step in steps if not wanted or any(matches(step, subject) for subject in wanted)]


def check_counts(environment: Mapping[str, str]) -> None:
    """With a count of 0, tests would pass without checking anything."""
    for name in COUNTS:
        if not re.fullmatch(r"[1-9]\d*", environment.get(name) or "1"):
            raise UsageError(f"{name} must be a positive number")


def read_log(logs: Path, step: str) -> str:
    log = logs / f"{step}.log"
    return log.read_text(errors="replace") if log.exists() else ""


def skips(logs: Path, step: str) -> list[str]:
    """Returns the step's reports of checks that cannot run on this machine."""
    return sorted(set(re.findall(r"SKIPPED(?::| \[\d+\]) .*", read_log(logs, step))))


def fail(logs: Path, failed: list[str]) -> None:
    for step in failed:
        log = read_log(logs, step)
        # A script prints its reason before the cluster's state, pytest after it, and a Rust test long before the end.
        tail = log.split("\nThe cluster's state:")[0].splitlines()[-TAIL_LINES:]
        reasons = re.findall(r"panicked at.*(?:\n.*){0,3}|^E .*", log, re.MULTILINE)[:MAX_REASONS]
        print(f"\n=== {logs / step}.log:", *tail, *reasons, sep="\n")
    sys.exit(f"failed: {' '.join(failed)}")


def prepare(steps: list[Step], logs: Path) -> None:
    def report(outcome: Outcome) -> None:
        print(outcome, file=sys.stderr)
        if not outcome.passed:
            fail(logs, [outcome.step])

    for step in steps:
        print(f"{step.name:<32} is running; see {logs / step.name}.log", file=sys.stderr)
        scheduler.run([step], logs, report)


def run(steps: list[Step], logs: Path, progress: Progress, resume: str) -> None:
    """Runs all steps, even after a failure. A run that passes forgets its progress, so the next one starts over."""
    pending, failed = [], []
    for step in steps:
        if resume != "never" and progress.has_passed(step.name, on_any_sources=resume == "always"):
            print(f"{step.name:<32} passed earlier" + ("" if progress.has_passed(step.name) else ", on other sources"))
        else:
            progress.forget(step.name)
            pending.append(step)

    def report(outcome: Outcome) -> None:
        print(outcome)
        if not outcome.passed:
            failed.append(outcome.step)
        elif not skips(logs, outcome.step):
            progress.add(outcome.step)

    scheduler.run(pending, logs, report)
    for step in steps:
        for line in skips(logs, step.name):
            print(f"{step.name}: {line}")
    if failed:
        fail(logs, failed)
    for step in steps:
        progress.forget(step.name)


def built_tests(steps: list[Step], is_full: bool) -> dict[str, list[str]]:
    """Returns the tests of each step that has any, after checking that the tier is complete."""
    tests = catalog.rust_tests() | {step.name: [step.name] for step in steps if not catalog.is_rust(step)}
    if orphans := tests.keys() - {step.name for step in steps}:
        sys.exit(f"no step runs the tests of: {' '.join(sorted(orphans))}")
    names = {name for names in tests.values() for name in names}
    if not is_full and (rows := catalog.missing_feature_tests(catalog.FEATURES.read_text(), names)):
        sys.exit("\n".join([f"`make test` lacks the tests of these rows of {catalog.FEATURES}:", *rows]))
    return tests


def run_tier(options: argparse.Namespace) -> None:
    begun = time.monotonic()
    logs = TARGET / ("test-full" if options.full else "test")
    logs.mkdir(exist_ok=True)
    os.environ["LEVEE_PROGRAMS"] = str(TARGET / ("release" if options.full else "debug"))
    os.environ["NEXTEST_PROFILE"] = "default" if options.full else "fast"
    for variable in IGNORED_VARIABLES:
        os.environ.pop(variable, None)
    check_counts(os.environ)
    # Lets the steps run the targets that refuse to start during a run.
    os.environ["LEVEE_LOCKED_TARGET"] = str(TARGET)
    progress = Progress(logs, lambda: digest_of_sources(Path.cwd()))
    known = catalog.all_steps(options.full)
    steps = select(known, options.only)
    prepare([catalog.make("unit-build")] if options.list else catalog.preparation(steps, options.full), logs)
    tests = built_tests(known, options.full)
    steps = [step for step in steps if step.name in tests]
    for subject in subjects(options.only):
        if not any(matches(step, subject) for step in steps):
            raise UsageError(f"this tier has no test of '{subject}'")
    if options.list:
        print(*(f"{step.name} {test}" for step in steps for test in tests[step.name]), sep="\n")
        return
    # Tests that were killed have left their directories.
    shutil.rmtree(TARGET / "tmp", ignore_errors=True)
    (TARGET / "tmp").mkdir(exist_ok=True)
    # Steps must not build again: cargo would make them wait for each other.
    os.environ["BUILT"] = "1"
    run(steps, logs, progress, options.resume or ("unchanged" if options.full else "never"))
    count, cpu_s = sum(len(tests[step.name]) for step in steps), sum(os.times()[:4])
    print(f"\nPassed: {count} tests in {time.monotonic() - begun:.0f} s ({cpu_s:.0f} s of CPU)")
    if incomplete := [step.name for step in steps if skips(logs, step.name)]:
        print(f"These steps skipped checks, as listed above: {' '.join(incomplete)}")


def main() -> None:
    parser = argparse.ArgumentParser(prog="tools/dev/test", description=__doc__)
    parser.add_argument("--full", action="store_true", help="run all tests, with the optimized programs")
    parser.add_argument("--only", default="", metavar="SUBJECTS", help="subjects or steps, separated by commas")
    parser.add_argument("--list", action="store_true", help="print the tests instead of running them")
    parser.add_argument(
        "--resume",
        choices=["never", "unchanged", "always"],
        help="when to skip the steps that an unfinished run has passed; with --full, if the sources are unchanged",
    )
    options = parser.parse_args()
    if not Path(".git").exists():
        sys.exit("the tests need a git clone: they list the sources with git")
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)
    TARGET.mkdir(parents=True, exist_ok=True)
    with open(TARGET / "test.lock", "w+") as lock:
        try:
            # Tests have fixed directories below the target directory.
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit(f"tests are already running in {TARGET}")
        # Supervisors inherit it as their input, so it is held until they have cleaned up, even if this is killed.
        os.dup2(lock.fileno(), 0)
        try:
            run_tier(options)
        except UsageError as error:
            parser.error(str(error))
        except subprocess.CalledProcessError as error:
            sys.exit(f"{error.output}\n{error}")
        except KeyboardInterrupt:
            print("interrupted" + ("; the same command resumes" if options.full else ""), file=sys.stderr)
            sys.exit(130)


if __name__ == "__main__":
    main()
