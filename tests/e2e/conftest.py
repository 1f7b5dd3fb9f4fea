"""The option --only, and the fixtures of all end-to-end tests."""

import os
import tempfile
from contextlib import ExitStack
from pathlib import Path

import pytest
from framework import ports, scripts
from framework.cluster import Cluster, cluster_up
from framework.paths import TARGET


def pytest_addoption(parser):
    parser.addoption("--only", metavar="NAME", help="run only this test, or the tests of this directory")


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


@pytest.fixture
def reserve_ports():
    """Returns a function that reserves a block of ports until the test ends, and returns its first port."""
    with ExitStack() as stack:
        yield lambda: stack.enter_context(ports.reserve())


@pytest.fixture
def script(request, reserve_ports):
    """Returns a function that runs a script of the test's directory on free ports."""
    port = str(reserve_ports())

    def run(name, *arguments, **variables):
        environment = {**os.environ, "BASE_PORT": port, "PORT": port, **variables}
        scripts.run([request.path.parent / name, *arguments], environment)

    return run


@pytest.fixture
def cluster(reserve_ports):
    """Returns a function that starts a cluster with options of `levee up`. It is destroyed when the test ends."""
    with ExitStack() as stack:

        def start(*options):
            port = reserve_ports()
            # Not the system's temporary directory, which may not support direct I/O.
            directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="e2e-", dir=TARGET))
            started = Cluster(Path(directory))
            stack.callback(started.destroy)
            cluster_up(started.levee, port, *options)
            return started

        yield start
