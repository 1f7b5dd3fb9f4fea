"""A cluster with a target on each of its three nodes, and a shared volume."""

from types import SimpleNamespace

import pytest
from framework import targets


@pytest.fixture
def site(cluster, reserve_ports):
    started, port = cluster("--nodes", "3", "--disk-size", "4G"), reserve_ports()
    started.levee("volume", "create", "disk", "--size", "256M")
    started.levee("volume", "share", "disk")
    with targets.running(started, [f"127.0.0.1:{port + offset}" for offset in range(3)]) as running:
        yield SimpleNamespace(
            directory=started.directory,
            levee=started.levee,
            targets=running,
            allow=lambda host, *options: started.levee("volume", "allow", "disk", f"iqn.2026-01.test:{host}", *options),
            show=lambda: started.levee("volume", "show", "disk"),
        )
