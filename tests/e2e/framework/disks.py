"""Fills and reads volumes, and runs commands that must fail."""

from pathlib import Path

from framework.cluster import Cluster
from framework.commands import clean_environment, run
from framework.paths import BIN


def store(cluster: Cluster, volume: str, content: bytes) -> None:
    path = cluster.directory / "stored.raw"
    path.write_bytes(content)
    cluster.levee("volume", "import", path, volume, "--overwrite")


def content_of(cluster: Cluster, volume: str) -> bytes:
    path = cluster.directory / "read.raw"
    cluster.levee("volume", "export", volume, path, "--overwrite")
    return path.read_bytes()


def refusal(cluster: Cluster, *arguments: str | Path, status: int = 1) -> str:
    """Returns the message of a command that must fail."""
    done = run(BIN / "levee", "--dir", cluster.directory, "--yes", *arguments, env=clean_environment())
    assert done.returncode == status, done.stdout + done.stderr
    return done.stderr
