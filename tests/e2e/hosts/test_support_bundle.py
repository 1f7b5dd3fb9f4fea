"""`levee support-bundle` on a cluster that is up, hung and down, with secrets in its logs and labels."""

import json
import os
import secrets
import signal
import tarfile

import pytest
from framework.commands import clean_environment, run
from framework.paths import BIN

MAX_PART = 4 << 20


class Host:
    """A configuration directory and a journal in place of this machine's."""

    def __init__(self, site, directory):
        self.site, self.directory, self.count = site, directory, 0
        self.journal = directory / "journal"
        self.journal.write_text("")
        (directory / "etc").mkdir()
        (directory / "journalctl").write_text(f"#!/bin/sh\ncat {self.journal}\n")
        (directory / "journalctl").chmod(0o755)

    def run(self, file, *options, **variables):
        environment = clean_environment() | {"PATH": f"{self.directory}:{os.environ['PATH']}", **variables}
        command = [BIN / "levee", "--dir", self.site.directory, "--json", "support-bundle", file, "--config=etc"]
        return run(*command, *options, env=environment, cwd=self.directory)

    def bundle(self, *options, **variables):
        """Returns the text of each part, and the reason for each missing one."""
        self.count += 1
        file = self.directory / f"{self.count}.tar.gz"
        done = self.run(file, *options, **variables)
        assert done.returncode == 0 and file.stat().st_mode & 0o777 == 0o600, done
        with tarfile.open(file) as archive:
            parts = {it.name.split("/", 1)[1]: archive.extractfile(it).read().decode() for it in archive}
        return parts, {it["name"]: it["missing"] for it in json.loads(done.stdout)["parts"] if it["missing"]}


def plant(site, host):
    """Returns secrets that are now in the cluster, in the host's files, and in both kinds of logs."""
    site.levee("volume", "create", "lun", "--size=1M", "--copies=1", "--encrypt")
    chap = site.levee("volume", "allow", "lun", "iqn.2026-01.test:a")["secret"]
    token = site.levee("token", "create", "monitor", "--role=viewer")["token"]
    admin, master = ((site.directory / name).read_text().strip() for name in ("admin.token", "master.key"))
    credentials = (site.directory / "meta-1/credentials.json").read_text()
    key = json.loads(credentials)["key"]
    s3_id, s3_secret, vault, saved_chap, in_url, in_label, in_variable = (secrets.token_hex(10) for _ in range(7))
    site.levee("volume", "label", "lun", f"db-password={in_label}")
    for name, text in {
        "levee-stored.toml": f'name = "planted"\n# {token}\n',
        "levee-stored.credentials": credentials,
        "repository.env": f"AWS_ACCESS_KEY_ID={s3_id}\nexport AWS_SECRET_ACCESS_KEY='{s3_secret}'\n",
        "vault.token": vault,
        "guest.secret": saved_chap,
    }.items():
        (host.directory / "etc" / name).write_text(text)
    lines = [token, admin, master, credentials, key, s3_id, s3_secret, vault, saved_chap, in_variable]
    lines += [f"CHAP secret {chap}", f"s3://user:{in_url}@bucket/levee", "the last line"]
    for log in host.journal, site.directory / "log/planted.log":
        log.write_text("\n".join(lines) + "\n")
    pem = [line for line in key.splitlines() if "-----" not in line]
    tokens = [text.rsplit("_", 1)[1] for text in (token, admin)]
    return [*tokens, *pem, master, chap, s3_id, s3_secret, vault, saved_chap, in_url, in_label], in_variable


@pytest.mark.fast
def test_support_bundle(cluster, tmp_path):
    site = cluster("--nodes=1", "--disk-size=1G")
    host = Host(site, tmp_path)
    planted, in_variable = plant(site, host)
    parts, missing = host.bundle("--timeout=10m", OSS_ACCESS_KEY_SECRET=in_variable, LEVEE_PROJECT="none")
    assert missing == {}
    assert [(name, it) for name, text in parts.items() for it in [*planted, in_variable] if it in text] == []
    for name, text in {
        "cluster/status.txt": "node-1",
        "cluster/events.txt": "has joined",
        "cluster/volumes.json": "db-password",
        "metrics/meta-1.txt": "levee_meta_",
        "metrics/node-1.txt": "levee_shared_cache_",
        "host/config/levee-stored.toml": "planted",
        "host/config/files.txt": "repository.env",
        "host/local/planted.log": "the last line",
        "host/journal/levee-stored.log": "the last line",
    }.items():
        assert text in parts[name], name
    assert all(json.loads(text) is not None for name, text in parts.items() if name.endswith(".json"))


def test_support_bundle_in_trouble(cluster, tmp_path):
    site = cluster("--nodes=2", "--disk-size=1G")
    host = Host(site, tmp_path)
    site.kill("node-2")
    parts, missing = host.bundle()
    assert len(missing) == 2 and all(name.startswith("metrics/node-") for name in missing), missing
    assert "node-2" in parts["cluster/status.txt"]

    os.kill(site.pid("meta-1"), signal.SIGSTOP)
    parts, missing = host.bundle("--timeout=2s")
    assert missing["cluster/volumes.json"] == "timed out" and parts["host/local/meta-1.log"]

    site.levee("down", "--kill")
    for number in range(20):
        (site.directory / f"log/old-{number}.log").write_text(f"{' ' * 1023}\n" * 5000 + "the last line\n")
    os.mkfifo(site.directory / "log/fifo.log")
    parts, missing = host.bundle()
    assert "cannot reach" in missing["cluster/nodes.json"] and "cannot reach" in parts["index.txt"]
    assert "levee" in parts["cluster/version.txt"] and "regular" in missing["host/local/fifo.log"]
    assert parts["host/local/old-0.log"].endswith("the last line\n") and "the bundle is full" in missing.values()
    assert max(map(len, parts.values())) <= MAX_PART and sum(map(len, parts.values())) < 17 * MAX_PART

    before = (tmp_path / "1.tar.gz").read_bytes()
    for file, why in ("1.tar.gz", "exists"), ("none/b.tar.gz", "cannot create"):
        done = host.run(file)
        assert done.returncode == 1 and why in done.stderr, done
    assert (tmp_path / "1.tar.gz").read_bytes() == before and not list(tmp_path.glob("*.partial"))
