"""Runs the commands and checks of the runbook in docs/operations/replication.md on two real clusters."""

import importlib
import json
import os
import re
import subprocess

import pytest
from framework.commands import clean_environment, run
from framework.paths import BIN, ROOT
from framework.sites import HOST, NODE, joined, set_link
from framework.wait import TIMEOUT_S, wait_until

PAGE = ROOT / "docs/operations/replication.md"
# Its commands install files on the host, and need systemd.
UNTESTED = {"Set it up"}
VOLUMES = ("db-data", "db-wal")
SIZE = 4 << 20
# Offsets in a block of ports. Nothing listens on the second.
REPLICATOR_PORT, CLOSED_PORT = 0, 1


def shell(site, script):
    levee = 'levee() { "$LEVEE" --dir "$DIRECTORY" --yes "$@"; }'
    environment = clean_environment() | {"LEVEE": str(BIN / "levee"), "DIRECTORY": str(site.cluster.directory)}
    return run("bash", "-euc", f"{levee}\n{script}", env=environment)


def verify(site, script, *words):
    def holds():
        printed = shell(site, script).stdout
        return all(word in printed for word in words)

    wait_until(f"`{script}` prints {words}", holds)


class Runbook:
    """A step runs at the site that the page has named last, as in "at site B"."""

    def __init__(self, steps):
        self.steps, self.lines = steps, PAGE.read_text().splitlines()

    def site_of(self, step):
        return re.findall(r"\b[Aa]t site ([AB])\b", " ".join(self.lines[: step.line]))[-1]

    def follow(self, section, a, b, after_step=lambda _: None):
        steps = [step for step in self.steps if step.section == section]
        assert steps, f"the page has no steps in a section '{section}'"
        for step in steps:
            site = {"A": a, "B": b}[self.site_of(step)]
            script = step.script.replace("site-b.example:7470", b.address).replace("host-1", NODE)
            if step.is_check:
                verify(site, script, *step.words)
            else:
                done = shell(site, script)
                assert done.returncode == 0, f"{step}: {done.stderr}"
            after_step(script)
            step.done = True

    def check_all_followed(self):
        left = [str(step) for step in self.steps if not step.done and step.section not in UNTESTED]
        assert not left, f"add these steps to the test: {left}"


def write(site):
    """Fills the attached volumes with new data, and returns it."""
    contents = [os.urandom(SIZE) for _ in VOLUMES]
    file = site.cluster.directory / "content.raw"
    for volume, content in zip(VOLUMES, contents, strict=True):
        file.write_bytes(content)
        site.levee("volume", "detach", volume)
        site.levee("volume", "import", str(file), volume, "--overwrite", "--format", "raw")
        site.levee("volume", "attach", volume)
    return contents


def check_content(site, contents, suffix=""):
    """The volumes are attached afterwards, but not a snapshot."""
    file = site.cluster.directory / "content.raw"
    for name, content in zip((volume + suffix for volume in VOLUMES), contents, strict=True):
        if "@" not in name:
            site.levee("volume", "detach", name)
        site.levee("volume", "export", name, str(file), "--overwrite")
        is_equal = file.read_bytes() == content
        assert is_equal, f"{name} has the wrong content"
        if "@" not in name:
            site.levee("volume", "attach", name)


def lag_metric(site, group):
    directory = site.cluster.directory
    port = json.loads((directory / "cluster.json").read_text())["metas"][0]["port"]
    header = f"Authorization: Bearer {(directory / 'admin.token').read_text()}"
    command = ["curl", "-fsS", "--cacert", directory / "ca.pem", "-H", "@-", f"https://{HOST}:{port}/metrics"]
    text = subprocess.run(command, input=header, check=True, capture_output=True, text=True, timeout=TIMEOUT_S).stdout
    return float(re.search(rf'^levee_replication_lag_seconds{{group="{group}",.*}} (\S+)$', text, re.MULTILINE)[1])


def cut_off_a_group(site, peer, closed_port):
    site.levee("volume", "create", "late", "--size", str(SIZE), "--copies", "1")
    site.levee("replication", "create", "late", "late", "--peer", peer.address, "--interval", "5s")
    site.levee("replication", "sync", "late")
    site.levee("replication", "set", "late", "--peer", f"{HOST}:{closed_port}")


def lose_and_regain_a_site(runbook, a, b):
    """Returns the data of the new primary."""
    shipped = write(a)
    a.levee("replication", "sync", "db")
    set_link((a, b), is_up=False)
    unshipped = write(a)
    a.kill_replicator()
    a.levee("down", "--kill")
    runbook.follow("A lost site", a, b)
    check_content(b, shipped)
    newer = write(b)

    def check_rejoin(script):
        if "replication list" in script and a.group("db")["role"] == "superseded":
            verify(a, "levee doctor", "db has two primaries")
        if "replication sync" in script:
            check_content(a, unshipped, "@unshipped-1")

    a.levee("up", "--detach")
    a.start_replicator()
    set_link((a, b), is_up=True)
    runbook.follow("The way back", a, b, check_rejoin)
    return newer


def start_from_a_copy(runbook, a, b):
    """The standby keeps an outdated copy of a volume that has left the group."""
    a.levee("replication", "remove", "db", "db-data")
    a.levee("replication", "sync", "db")
    write(a)
    a.levee("replication", "add", "db", "db-data")
    verify(b, "levee doctor", "replication adopt db db-data")
    runbook.follow("Verify, and start from a copy", a, b)
    a.levee("replication", "sync", "db")
    a.levee("replication", "verify", "db")


@pytest.mark.slow
def test_runbook(cluster, reserve_ports, monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "tests/e2e/manual/guide.d")
    runbook = Runbook(importlib.import_module("pages").read(PAGE, PAGE.name))
    clusters = [cluster("--nodes", "1", "--disk-size", "2G") for _ in range(2)]
    ports = [reserve_ports() for _ in clusters]
    with joined(clusters, [port + REPLICATOR_PORT for port in ports]) as (a, b):
        # `levee doctor` reports a lag only after a minute, which passes during the runbook.
        cut_off_a_group(b, a, ports[0] + CLOSED_PORT)
        for volume in VOLUMES:
            a.levee("volume", "create", volume, "--size", str(SIZE), "--copies", "1")
            a.levee("volume", "attach", volume)
        runbook.follow("Create a group", a, b)

        for primary, standby in (a, b), (b, a):
            contents = write(primary)
            runbook.follow("A planned switch", primary, standby)
            check_content(standby, contents)

        contents = lose_and_regain_a_site(runbook, a, b)
        runbook.follow("A planned switch", b, a)
        check_content(a, contents)

        runbook.follow("A drill", a, b)
        write(a)
        a.levee("replication", "sync", "db")
        check_content(b, contents, "-drill")
        runbook.follow("End the drill", a, b)
        start_from_a_copy(runbook, a, b)
        runbook.check_all_followed()

        for site, role in (b, "primary"), (a, "standby"):
            verify(site, "levee doctor", "replication group late lags by")
            verify(site, "levee status", f"late: {role}, behind, lag", "replicating, lag")
            assert lag_metric(site, "db") < 60 < lag_metric(site, "late")
