"""The README's "Use it" with installed programs, outside the checkout."""

import json
import os
import re
import shlex
import subprocess
import tempfile
from pathlib import Path

import pytest
from framework.paths import BIN, ROOT


def readme_commands(heading):
    """The first block of commands under a heading."""
    section = (ROOT / "README.md").read_text().split(f"\n## {heading}\n")[1]
    return re.search(r"```\n(.*?)```", section, re.DOTALL)[1]


@pytest.fixture
def home():
    # Unlike /tmp, it is on a disk, and so supports direct I/O.
    with tempfile.TemporaryDirectory(prefix="levee-", dir="/var/tmp") as directory:
        yield Path(directory)


def use(programs, home, port):
    environment = {"PATH": f"{programs}:/usr/bin:/bin", "HOME": str(home)}

    def shell(commands):
        return subprocess.check_output(["bash", "-euxc", commands], cwd=home, env=environment, timeout=300)

    up = f"levee up --detach --base-port {port}"
    try:
        assert shell("command -v levee").decode() == f"{programs}/levee\n"
        shell(readme_commands("Use it").replace("levee up --detach", up))
        shell(up)
        socket = json.loads(shell("levee volume attach vol2 --json"))["socket"]
        subprocess.run([BIN / "levee-torture", "--socket", socket, "--fresh", "--time", "3"], check=True)
        assert json.loads(shell("levee volume verify vol2 --json"))["equal"]
    finally:
        shell("[ ! -e levee-data/cluster.json ] || levee down --kill")


@pytest.mark.fast
def test_package(home, reserve_ports):
    environment = {**os.environ, "COMPRESSION": "none"}
    package = subprocess.check_output([ROOT / "packaging/debian/build", home], env=environment, text=True).strip()
    subprocess.run(["dpkg-deb", "--extract", package, home / "root"], check=True)
    use(home / "root/usr/bin", home, reserve_ports())
    subprocess.run([home / "root/usr/bin/levee-bench", "cluster", "--help"], check=True)
    assert sorted(os.listdir(home / "root/usr/share/levee/fio")) == sorted(
        path.name for path in ROOT.glob("perf/fio/*.fio")
    )


@pytest.mark.slow
@pytest.mark.skipif("INSTALL_FROM_GIT" not in os.environ, reason="compiles everything again: run `make install-test`")
@pytest.mark.timeout(4 * 3600)
def test_cargo_install(home, reserve_ports):
    """Installs the last commit."""
    command = shlex.split(readme_commands("Install").replace("URL", ROOT.as_uri()))
    features = shlex.split(subprocess.check_output([ROOT / "tools/dev/features"], text=True))
    subprocess.run([*command, *features, "--root", home / "prefix"], check=True, cwd=home)
    use(home / "prefix/bin", home, reserve_ports())
