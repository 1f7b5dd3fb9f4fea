"""A restore into a cluster that cannot meet the settings in the backup."""

import pytest
from framework import nbd

DATA = b"levee..." * 512


@pytest.mark.fast
def test_smaller_cluster(cluster):
    large, small = (cluster("--nodes", nodes, "--disk-size", "2G") for nodes in "21")
    repository = ["--repository", str(large.directory / "repository")]
    large.levee("backup", "init", repository[1])
    large.levee("type", "create", "gold", "--copies", "2")
    large.levee("qos", "set-project", "default", "--default-type", "gold")
    original = large.levee("volume", "create", "v", "--size", "4M", "--copies", "2")
    with nbd.exporting(large) as path, nbd.connected(path, "v") as disk:
        disk.write(0, DATA)
        large.levee("snapshot", "create", "v@s")
    large.levee("backup", "create", "v@s", *repository)

    assert small.levee("backup", "restore", "--all", *repository)["restored"] == ["v@s"]
    # The type must not have become the project's default.
    small.levee("backup", "restore", "v@s", "w", "--same-settings", *repository)
    in_place, beside = (small.levee("volume", "show", name) for name in "vw")
    assert (in_place["copies"], beside["copies"]) == (1, 1)
    assert in_place["identity"] == original["identity"] != beside["identity"]
    with nbd.exporting(small) as path, nbd.connected(path, "w") as disk:
        assert disk.read_all() == DATA.ljust(4 << 20, b"\0")
