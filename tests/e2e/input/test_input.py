"""One table of ordinary and near-miss values, run against every option of the three programs that takes such a value.

The options are found in the help, by their placeholders. A value is judged with `--help` after it, so nothing is run.
"""

import codecs
import json
import re
import subprocess
from functools import cache
from typing import NamedTuple

import pytest
from framework.commands import clean_environment
from framework.paths import BIN

WRONG_USAGE = 2
SIZES = (
    ["1G", "1g", "1GB", "1GiB", "1Gi", "1 GiB", " 1G ", "0.7G", "1.0G", "100M", "1073741824"],
    ["", "G", "1,5G", "1X", "1GG", "1.5", "1.G", "-1G", "1e9", "0x1000", "1_000M", "1G 1M", "99999999999T", "１G"],
)
DURATIONS = (
    ["30", "30s", "30 s", "30sec", "5m", "30min", "1h30m", "1h 30m", "1.5h", "2 hours", "1d", "2D", "1w", " 1h "],
    ["", "h", "1h30", "1M", "1mo", "1y", "1,5h", "1:30", "-1s", "1.5", "PT1H", "99999999999999999999s"],
)
URLS = (
    ["https://127.0.0.1:7400", "https://localhost:7400/", "http://[::1]:7400", " https://127.0.0.1:7400"],
    ["ftp://localhost:7400", "https://", "https://localhost:7400/v1", "https://localhost:99999", "https://a b:1"],
)
# For each placeholder, the values to accept and those to refuse.
TABLE = {
    "SIZE": SIZES,
    "RATE": (SIZES[0] + ["500M/s", "500 MiB/s"], SIZES[1] + ["1G/h", "1Gbit", "1Gb/s", "/s"]),
    "TIME": DURATIONS,
    "PERIOD": DURATIONS,
    "URL": URLS,
    "IP:PORT": (
        ["127.0.0.1:7500", " 127.0.0.1:7500", "[::1]:7500", "0.0.0.0:7500"],
        ["", "127.0.0.1", "::1:7500", "127.0.0.1:99999", "https://127.0.0.1:7500", "127.0.1:7500", ":7500"],
    ),
    "HOST:PORT": (
        ["127.0.0.1:7400", "localhost:7400", "[::1]:7400", " localhost:7400"],
        ["", "localhost", "localhost:99999", "https://localhost:7400", ":7400", "localhost:1,localhost:2"],
    ),
    "HOST": (
        ["127.0.0.1", "localhost", "LocalHost", "::1", "[::1]", " 127.0.0.1"],
        ["", "127.0.0.1:7400", "https://localhost", "127.0.1", "127.0.0.256", "local host"],
    ),
}
# These accept more than the table says, or check it later. `test_doubtful_values` and the unit tests cover them.
OWN_RULES = {"--api-names", "--oidc-issuer", "levee-stored run --meta"}


class Option(NamedTuple):
    command: tuple
    flag: str
    placeholder: str
    # Values for the positional arguments before it.
    before: tuple = ()

    def __str__(self):
        return " ".join([*self.command, self.flag or self.placeholder])

    def accepts(self, value):
        given = [f"{self.flag}={value}"] if self.flag else [*self.before, value]
        return run(*self.command, *given, "--help").returncode == 0


def run(program, *arguments, cwd=None):
    return subprocess.run(
        [BIN / program, *arguments],
        check=False,
        cwd=cwd,
        env={**clean_environment(), "XDG_CONFIG_HOME": str(cwd or "/nonexistent")},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=120,
    )


def options_of(*command):
    text = run(*command, "--help").stdout
    sections = dict(re.findall(r"^(\w[\w ]*):\n((?:(?: .*)?\n)*)", text, re.MULTILINE))
    if len(command) > 1:
        sections.pop("Global options", None)
    own = "".join(body for title, body in sections.items() if title.lower().endswith("options"))
    for flag, placeholder in re.findall(r"^ {2,6}(?:-\w, )?(--[\w-]+) <(\S+)>", own, re.MULTILINE):
        yield Option(command, flag, re.sub(r"^\[\+\]|\[?,.*", "", placeholder))
    for at, placeholder in enumerate(re.findall(r"^  [<\[]([^\s>\]]+)", sections.get("Arguments", ""), re.MULTILINE)):
        yield Option(command, "", placeholder, ("1",) * at)
    for title, body in sections.items():
        if title.lower().endswith("commands"):
            for name in re.findall(r"^  ([a-z][\w-]*)  ", body, re.MULTILINE):
                yield from options_of(*command, name) if name != "help" else ()


@cache
def all_options():
    programs = [
        ["levee"],
        ["levee-stored"],
        ["levee-metad"],
        ["levee-metad", "recover"],
        ["levee-metad", "admin-token"],
    ]
    return [option for program in programs for option in options_of(*program)]


def check_table():
    wrong = []
    chosen = [it for it in all_options() if it.placeholder in TABLE and not OWN_RULES & {it.flag, str(it)}]
    assert {option.placeholder for option in chosen} == set(TABLE) and len(chosen) > 70
    for option in chosen:
        good, bad = TABLE[option.placeholder]
        wrong += [f"{option} refuses {value!r}" for value in good if not option.accepts(value)]
        wrong += [f"{option} accepts {value!r}" for value in bad if option.accepts(value)]
    assert not wrong, "\n".join(wrong)


def check_placeholders():
    """An option with another placeholder would escape the table, and the warning about a missing unit."""
    others = [option for option in all_options() if option.flag and option.placeholder not in TABLE]
    with_units = [it for it in others if (it.accepts("4G") or it.accepts("90s")) and not it.accepts("G4")]
    assert [str(option) for option in with_units] == []


def check_doubtful_values(cluster, directory):
    levee = ["levee", "--dir", cluster.directory, "--yes"]
    metad = ["levee-metad", "--id=1", "--dir=meta", "--check-config"]
    stored = ["levee-stored", "run", "--name=a", "--dir=a", "--sockets=/run/a", "--check-config"]
    stored += ["--meta=https://127.0.0.1:1, https://127.0.0.1:2", "--admin=127.0.0.1:1"]
    for command, warning in [
        ([*levee, "volume", "create", "vm1", "--size=20480", "--copies=1"], "--size 20480 has no unit"),
        ([*levee, "volume", "create", "VM1", "--size=1.2M", "--copies=1"], None),
        ([*levee, "trash", "retention", "7"], "means 7 seconds"),
        ([*levee, "trash", "retention", "0"], None),
        ([*levee, "project", "quota", "default", "--provisioned=900000000", "--stored=500"], "--stored 500 has no"),
        ([*levee, "volume", "list", "--filter=volume=Vm1"], "case-sensitive"),
        ([*levee, "schedule", "create", "a", "vm-1", "db-*", "vm*", "--at=@daily", "--keep-last=1"], "vm-1, db-*:"),
        ([*levee, "schedule", "create", "b", "vm1", "--at=0 3 31 4 *", "--keep-last=1"], "no date matches"),
        ([*levee, "schedule", "create", "c", "vm1", "*", "--at=0 3 29 2 *", "--keep-last=1"], None),
        ([*metad, "--repair-rate=500"], "--repair-rate 500 has no unit"),
        ([*metad, "--repair-after=600", "--api-names=a.example, b.example"], None),
        ([*metad, "--api-names=https://a.example:7400"], "is read as 'a.example'"),
        ([*metad, "--listen=0.0.0.0:7400"], "--url"),
        ([*stored, "--data=0.0.0.0:2"], "registers 127.0.0.1:2"),
        ([*stored, "--data=[::ffff:0.0.0.0]:2"], "cannot reach this node"),
        ([*stored[:-2], "--meta=http://[::1]:1", "--admin=0.0.0.0:1", "--data=127.0.0.1:2"], "registers 127.0.0.1:1"),
        ([*stored, "--data=127.0.0.1:0"], "port 0"),
        ([*metad, "--key-provider=file=file:missing.key"], "missing.key"),
        ([*stored, "--data=127.0.0.1:2", "--shared-cache=256"], "256 bytes"),
    ]:
        done = run(*command, cwd=directory)
        assert done.returncode == 0 and (warning in done.stderr if warning else not done.stderr), done
    assert [volume["name"] for volume in cluster.levee("volume", "list", "--filter=volume=vm1")] == ["vm1"]
    assert not list(directory.iterdir()), "--check-config has created something"


def saved_variants(text):
    return {
        "UTF-8 with a byte order mark": codecs.BOM_UTF8 + text.encode(),
        "UTF-16": text.replace("\n", "\r\n").encode("utf-16"),
        "CRLF": text.replace("\n", "\r\n").encode(),
        "no final newline": text.rstrip().encode(),
        "empty lines around it": f"\n{text}\n".encode(),
    }


def check_files(cluster, directory):
    """Each option that names a text file reads it as editors save it, and names the file when it is something else."""
    url = cluster.levee("meta", "list")["items"][0]["url"]
    token, ca = ((cluster.directory / name).read_text() for name in ("admin.token", "ca.pem"))
    run("levee", "backup", "init", "repository", "--key-file=key", cwd=directory).check_returncode()
    node = "name='a'\nmeta='https://127.0.0.1:1'\ndir='a'\nsockets='/run/a'\nadmin='127.0.0.1:1'\ndata='127.0.0.1:2'\n"
    fleet = f"[[cluster]]\nname = 'a'\nmeta = ['{url}']\ntoken-file = '{cluster.directory}/admin.token'\n"
    secured = ["levee", "volume", "list", f"--cluster={url}"]
    cluster.levee("volume", "create", "lun", "--size=64M", "--copies=1")
    allow = ["levee", "--dir", cluster.directory, "volume", "allow", "lun", "iqn.2026-01.test:a"]
    pem, key = directory / "site.pem", directory / "site.key"
    new_key = ["-newkey", "ed25519", "-noenc", "-keyout", key]
    subprocess.run(["openssl", "req", "-x509", "-subj", "/CN=site", *new_key, "-out", pem], check=True)
    dashboard = ["levee-metad", "--check-config", "--id=1", "--dir=meta", "--dashboard-listen=127.0.0.1:1"]
    readers = {
        "--dashboard-certificate": (pem.read_text(), [*dashboard, f"--dashboard-key={key}"]),
        "--dashboard-key": (key.read_text(), [*dashboard, f"--dashboard-certificate={pem}"]),
        "--token-file": (token, secured),
        "--ca-file": (ca, [*secured, f"--token-file={cluster.directory}/admin.token"]),
        "--key-file": ((directory / "key").read_text(), ["levee", "backup", "list", "--repository=repository"]),
        "--file": (fleet, ["levee", "fleet", "status"]),
        "--secret-file": ("0123456789abcdef\n", allow),
        "levee-metad --config": ("# é\nid = 1\ndir = 'meta'\n", ["levee-metad", "--check-config"]),
        "levee-stored run --config": (node, ["levee-stored", "run", "--check-config"]),
    }
    # These are written, hold binary data, or are read by a running daemon with the same function as the others.
    others = {"", "--token-out", "--from", "--credentials", "--repository-key", "--vault-token-file", "--vault-ca-file"}
    others.add("--save-secret")
    files = [option for option in all_options() if option.placeholder == "FILE"]
    assert [str(it) for it in files if not {it.flag, str(it)} & {*readers, *others}] == []
    (directory / "binary").write_bytes(b"\x1f\x8b\x08\xff")
    for name, (text, command) in readers.items():
        flag = name.split()[-1]
        for variant, content in saved_variants(text).items():
            (directory / "my file").write_bytes(content)
            done = run(*command, flag, "my file", cwd=directory)
            assert done.returncode == 0, (variant, done)
        for path in "/dev/zero", "missing", "repository", "binary":
            done = run(*command, flag, path, cwd=directory)
            assert done.returncode in (1, WRONG_USAGE) and path in done.stderr, done


def check_init(directory, port):
    done = run("levee", "init", "--out=o", "--insecure", "--meta=localhost", "--node=a=localhost", "--cores=1",
               f"--meta-port={port}", f"--node-port={port + 100}", cwd=directory)  # fmt: skip
    assert "localhost is " in done.stdout
    assert 'api-names = ["localhost"]' in (directory / "o/a/levee-metad.toml").read_text()
    for file, line, words in [
        ("levee-stored.toml", "guest_memory = '1G'", "guest-memory"),
        ("levee-stored.toml", "shared-cache = '1,5G'", "not a size"),
        ("levee-stored.toml", "socket-group = 'no such group'", "--socket-group"),
        ("levee-stored.toml", "cpus = '0,0'", "--cpus"),
        ("levee-metad.toml", "oidc-issuer = 'a'\noidc-audience = 'b'\noidc-jwks = '/missing.json'", "/missing.json"),
        ("levee-metad.toml", "join = 'https://127.0.0.1:1'", "--join"),
    ]:
        path = directory / "o/a" / file
        good = path.read_text()
        path.write_text(f"{good}{line}\n")
        findings = json.loads(run("levee", "init", "check", "--json", "--config=o/a", cwd=directory).stdout)["findings"]
        own = next(finding for finding in findings if finding["what"].endswith(file))
        assert own["verdict"] == "missing" and words in own["detail"], own
        path.write_text(good)


@pytest.mark.slow
def test_input(cluster, reserve_ports, tmp_path):
    check_table()
    check_placeholders()
    started = cluster("--nodes=1", "--disk-size=2G")
    check_doubtful_values(started, tmp_path)
    check_files(started, tmp_path)
    check_init(tmp_path, reserve_ports())
