"""The option --only, timeouts, interruptions, and the fixtures of all end-to-end tests."""

import fcntl
import os
import signal
from contextlib import ExitStack

import pytest
from framework import ports, scripts
from framework.cluster import cluster_up
from framework.paths import TARGET

# Only a hang takes this long, even on an overloaded machine.
FAST_TIMEOUT_S = 900
TIMEOUT_S = 3600
# These variables turn a test that is not fast into a campaign of any length, which has no timeout.
CAMPAIGN_VARIABLES = ("ROUNDS", "KILLS", "PACKS_MIB")


def pytest_addoption(parser):
    parser.addoption("--only", metavar="NAME", help="run only this test, or the tests of this directory")


def pytest_configure():
    """Makes termination signals raise KeyboardInterrupt, after which pytest tears the fixtures down."""
    is_interrupted = False

    def interrupt(number, _frame):
        nonlocal is_interrupted
        # A second signal must not abort the cleanup.
        if not is_interrupted:
            is_interrupted = True
            raise KeyboardInterrupt(signal.Signals(number).name)

    signal.signal(signal.SIGINT, interrupt)
    signal.signal(signal.SIGTERM, interrupt)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, interrupt)


def pytest_itemcollected(item):
    """Sets the timeout: that of --timeout, none in a campaign, that of the test's marker, or that of its tier."""
    seconds, is_fast = item.config.getoption("timeout"), item.get_closest_marker("fast")
    if seconds is None and not is_fast and any(map(os.environ.get, CAMPAIGN_VARIABLES)):
        seconds = 0
    if seconds is not None:
        item.add_marker(pytest.mark.timeout(seconds), append=False)
    elif not item.get_closest_marker("timeout"):
        item.add_marker(pytest.mark.timeout(FAST_TIMEOUT_S if is_fast else TIMEOUT_S))


def pytest_collection_modifyitems(config, items):
    only = config.getoption("only")
    if not only:
        return

    def name(item):
        return item.name.removeprefix("test_").replace("_", "-")

    chosen = [item for item in items if name(item) == only] or [item for item in items if item.path.parent.name == only]
    if not chosen:
        names = {name(item) for item in items} | {item.path.parent.name for item in items}
        raise pytest.UsageError(f"there is no test '{only}'; choose one of: {' '.join(sorted(names))}")
    items[:] = chosen


@pytest.fixture(scope="session", autouse=True)
def exclude_runs_of_tiers():
    """Such a run would replace the programs under test."""
    with open(TARGET / "test.lock", "a") as lock:
        if os.environ.get("LEVEE_LOCKED_TARGET") != str(TARGET):
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                pytest.exit(f"tests are running in {TARGET}", 1)
        yield


@pytest.fixture
def reserve_ports():
    """Returns a function that reserves a block of ports until the test ends, and returns its first port."""
    with ExitStack() as stack:
        yield lambda: stack.enter_context(ports.reserve())


@pytest.fixture
def script(request, reserve_ports):
    """Returns a function that runs a script of the test's directory on free ports.

    FAST="1" selects a script's short variant, which has its own directory.
    """
    port = str(reserve_ports())

    def run(name, *arguments, **variables):
        environment = {**os.environ, "BASE_PORT": port, "PORT": port, "FAST": "", **variables}
        scripts.run([request.path.parent / name, *arguments], environment)

    return run


@pytest.fixture
def cluster(reserve_ports):
    """Returns a function that starts a cluster with options of `levee up`. It is destroyed when the test ends."""
    with ExitStack() as stack:
        yield lambda *options: stack.enter_context(cluster_up(reserve_ports(), *options))
