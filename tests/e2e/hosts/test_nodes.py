"""`levee node add` and `replace`, and where volumes are attached. tests/e2e/manual runs join.sh itself."""

import json
import os
import re
import signal
import subprocess
from contextlib import ExitStack

import pytest
from framework.commands import clean_environment, run, succeed
from framework.paths import BIN
from framework.wait import wait_until

# Above the ports of the nodes of `levee up`.
PORT_OFFSET = 170
DISK_SIZE = "1G"


class Host:
    """A new host, with its directories below the cluster's."""

    def __init__(self, cluster, stack, name, offset):
        self.cluster, self.stack, self.name = cluster, stack, name
        self.home = cluster.directory / f"host-{offset}"
        self.files, self.disk = cluster.directory / f"join-{offset}", self.home / "disk"
        self.options = [f"--disk-size={DISK_SIZE}", f"--node-port={cluster.port + PORT_OFFSET + offset}"]
        self.options += [f"--out={self.files}", "--cores=1"]

    def arguments(self):
        return [f"{self.name}=127.0.0.1:{self.disk}", *self.options]

    def install(self):
        """Does what join.sh does, without root."""
        self.home.mkdir(exist_ok=True)
        for file in self.files.glob("levee-stored.*"):
            (self.home / file.name).touch(0o600)
            text = re.sub('"(/etc/levee|/var/lib/levee|/run/levee)', f'"{self.home}', file.read_text())
            (self.home / file.name).write_text(text)
        if not self.disk.exists():
            succeed(BIN / "levee-stored", "format", self.disk, "--size", DISK_SIZE)
        command = [BIN / "levee-stored", "run", "--config", self.home / "levee-stored.toml"]
        with open(self.home / "log", "a") as log:
            daemon = self.stack.enter_context(subprocess.Popen(command, env=clean_environment(), stderr=log))
        self.stack.callback(daemon.kill)


@pytest.fixture
def host(cluster):
    """Returns a function that makes a host. It depends on `cluster`, so that its daemons end first."""
    with ExitStack() as stack:
        yield lambda site, name, offset=0: Host(site, stack, name, offset)


def attempt(site, *arguments):
    return run(BIN / "levee", "--dir", site.directory, *arguments, env=clean_environment(), cwd=site.directory)


def refused(site, status, why, *arguments):
    done = attempt(site, *arguments)
    assert done.returncode == status and why in done.stderr, done


def nodes(site):
    return {node["name"]: node for node in site.levee("node", "list")}


def stop(site, name):
    site.kill(name)
    wait_until(f"{name} is down", lambda: nodes(site)[name]["state"] == "down")


def fill(site, name, *options):
    data = os.urandom(1 << 20)
    (site.directory / "in.raw").write_bytes(data)
    site.levee("volume", "create", name, "--size=1M", *options)
    site.levee("volume", "import", str(site.directory / "in.raw"), name, "--node=node-1")
    return data


def content(site, name):
    site.levee("volume", "detach", name)
    site.levee("volume", "export", name, str(site.directory / f"{name}.raw"))
    return (site.directory / f"{name}.raw").read_bytes()


@pytest.mark.fast
def test_node_add(cluster, host):
    site = cluster("--nodes=1", "--disk-size=1G")
    new = host(site, "new")
    add = ["node", "add", *new.arguments(), "--zone=z2", "--rebalance"]
    with site.serve(*add, log=subprocess.PIPE) as waiting:
        try:
            assert any(b"scp -r" in line for line in waiting.stderr)
        finally:
            waiting.send_signal(signal.SIGTERM)
    assert sorted(os.listdir(new.files)) == ["join.sh", "levee-stored.credentials", "levee-stored.toml"]
    token = new.files / "levee-stored.credentials"
    assert token.stat().st_mode & 0o777 == 0o600 and re.fullmatch(r"levee_\w+\n", token.read_text())
    with open(new.files / "levee-stored.toml", "a") as configuration:
        configuration.write('rack = "edited"\n')
    first = token.read_text()
    assert not site.levee(*add, "--no-wait")["joined"] and token.read_text() == first

    new.install()
    added = site.levee(*add)
    assert [added["node"][field] for field in ("state", "zone", "rack")] == ["up", "z2", "edited"]
    assert added["rebalance"] and not new.files.exists()
    assert site.levee(*add)["joined"] and not new.files.exists()


def test_node_add_refusals(cluster, host):
    site = cluster("--nodes=2", "--disk-size=1G")
    new, before = host(site, "new"), sorted(os.listdir(site.directory))
    add, port = ["node", "add", "--no-wait"], f"--node-port={site.port + 100}"
    refused(site, 1, "'node-1' exists", *add, "node-1=127.0.0.2")
    refused(site, 1, "'node-1' has the address", *add, "new=127.0.0.1", port)
    refused(site, 2, "loopback", *add, "new=192.0.2.1")
    refused(site, 2, "--disk-size", *add, "new=127.0.0.1:/srv/disk")
    refused(site, 2, "--node-port", *add, "new=127.0.0.1", "--node-port=65535")
    refused(site, 1, "has other files", *add, "new=127.0.0.1", "--out=.")
    refused(site, 1, "no node named 'none'", "node", "replace", "none", *new.arguments())
    refused(site, 2, "name those of its replacement", "node", "replace", "node-1", "new=127.0.0.1")
    refused(site, 2, "--yes", "node", "replace", "node-1", *new.arguments())
    stop(site, "node-1")
    refused(site, 1, "node replace", *add, "node-1=127.0.0.1", port)
    assert sorted(os.listdir(site.directory)) == before
    (site.directory / "token").write_text(site.levee("token", "create", "op", "--role=operator")["token"])
    refused(site, 1, "admin", *add, *new.arguments(), "--token-file=token")
    assert not new.files.exists()

    refused(site, 1, "has not joined", "node", "add", *new.arguments(), "--timeout=1s")
    token = new.files / "levee-stored.credentials"
    first = token.read_text()
    os.utime(token, (0, 0))
    assert "written again" in attempt(site, *add, *new.arguments()).stderr and token.read_text() != first


def test_node_replace_drains(cluster, host):
    """In an open cluster, which has no tokens."""
    site = cluster("--nodes=2", "--disk-size=1G", "--insecure")
    data, new = fill(site, "vol", "--copies=2"), host(site, "new")
    site.levee("volume", "attach", "vol", "--node=node-1")
    replace = ["node", "replace", "node-1", *new.arguments()]
    site.levee(*replace, "--no-wait")
    assert not nodes(site)["node-1"]["draining"]
    new.install()
    refused(site, 1, "still serves 1 volume (vol)", "--yes", *replace)
    site.levee("volume", "detach", "vol")
    assert site.levee(*replace)["removed_disks"]
    assert sorted(nodes(site)) == ["new", "node-2"] and site.levee(*replace)["joined"]
    chunks = site.levee("volume", "show", "vol")["chunks"]
    assert [disk["replicas"] for disk in site.levee("disk", "list")] == [chunks, chunks]
    assert content(site, "vol") == data


def test_node_replace_keeps_last_copies(cluster, host):
    site = cluster("--nodes=2", "--disk-size=1G")
    single, double = fill(site, "single", "--copies=1"), fill(site, "double", "--copies=2", "--min-copies=1")
    new, [old_disk] = host(site, "new"), nodes(site)["node-1"]["disks"]
    stop(site, "node-1")
    replace = ["node", "replace", "node-1", *new.arguments()]
    site.levee(*replace, "--no-wait")
    new.install()
    wait_until("it has joined", lambda: site.levee(*replace, "--no-wait")["joined"])
    wait_until("it gives up", lambda: "is not drained" in attempt(site, "--yes", *replace, "--timeout=2s").stderr)
    assert [disk["state"] for disk in site.levee("disk", "list") if disk["id"] == old_disk] == ["dead"]

    site.levee("up", "--detach", "node-1")
    assert site.levee(*replace)["removed_disks"] == [old_disk]
    assert (content(site, "single"), content(site, "double")) == (single, double)


def test_node_replace_lost(cluster, host):
    site = cluster("--nodes=3", "--disk-size=1G")
    data, new = fill(site, "vol"), host(site, "new")
    site.levee("volume", "attach", "vol", "--node=node-1")
    stop(site, "node-1")
    replace = ["node", "replace", "node-1", *new.arguments()]
    site.levee(*replace, "--no-wait")
    new.install()
    refused(site, 1, "levee volume attach vol --node new", "--yes", *replace)
    site.levee("volume", "attach", "vol", "--node=new")
    site.levee(*replace)
    assert sorted(nodes(site)) == ["new", "node-2", "node-3"]
    assert content(site, "vol") == data


def test_node_replace_reinstalled(cluster, host):
    """node-1 gets a blank disk, and node-2 keeps its own."""
    site = cluster("--nodes=3", "--disk-size=1G")
    data, before = fill(site, "vol"), nodes(site)
    site.levee("volume", "attach", "vol", "--node=node-1")
    blank, kept = host(site, "node-1"), host(site, "node-2", 10)
    kept.disk = site.directory / "node-2/disk-1.img"
    assert "nothing was replaced" in site.output("node", "replace", "node-1", *blank.arguments())
    site.levee("node", "drain", "node-1", "--force")

    for new, removed in (blank, before["node-1"]["disks"]), (kept, []):
        stop(site, new.name)
        replace = ["node", "replace", new.name, *new.arguments()]
        site.levee(*replace, "--no-wait")
        certificates = site.levee("security", "status")["daemons"]
        assert [it["state"] for it in certificates if new.name in json.dumps(it)] == ["revoked"]
        new.install()
        replaced = site.levee(*replace)
        assert (replaced["node"]["id"], replaced["removed_disks"]) == (before[new.name]["id"], removed)
        wait_until("all is well", lambda: attempt(site, "doctor").returncode == 0)
        assert site.levee(*replace)["removed_disks"] == []
    assert site.levee("volume", "show", "vol")["attachment"]["node_name"] == "node-1"
    assert content(site, "vol") == data


def test_attach_spreads_on_one_host(cluster):
    site = cluster("--nodes=2", "--disk-size=1G")
    for name in "ab":
        site.levee("volume", "create", name, "--size=1M", "--copies=1")
    assert {site.levee("volume", "attach", name)["node"] for name in "ab"} == {"node-1", "node-2"}
