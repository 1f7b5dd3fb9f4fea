"""`levee target` on a real cluster: access, redirects, failures and strangers."""

import json
import os
import random
import re
import shutil
import signal
import socket
import ssl
import statistics
import struct
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from http.client import HTTPSConnection

import pytest
from framework import targets
from framework.paths import BIN
from framework.wait import wait_until
from iscsi.initiator import (
    BUSY,
    CONFLICT,
    GOOD,
    PREEMPT,
    PREEMPT_AND_ABORT,
    REGISTER_ANYWAY,
    REGISTRANTS_WRITE,
    RESERVE,
    LoginRefused,
    Session,
    reserve_out_command,
)

BLOCK = 4096
DEPTH = 32
UNAVAILABLE = 0x0301
# As in tools/iscsi/src/limits.rs.
CLAIM_TIME_S = 10


def connect(login, target):
    """As initiators do, it tries again while the target is unavailable, or redirects to one that hangs."""

    def attempt():
        try:
            return Session(login, target.portal, login_timeout_s=15)
        except LoginRefused as refusal:
            assert refusal.status == UNAVAILABLE
        except (ConnectionError, TimeoutError):
            return None

    return wait_until("a login", attempt)


def is_closed(session):
    try:
        session.ping()
    except ConnectionError:
        session.close()
        return True
    return False


def refused(words, function, *arguments):
    with pytest.raises(AssertionError, match=words):
        function(*arguments)


@pytest.mark.fast
def test_iscsi_access(site):
    first, second, _ = site.targets
    a, b = site.allow("a"), site.allow("b")
    assert site.allow("a") == a and a["secret"] != b["secret"]
    assert a["secret"] not in str([site.show(), site.levee("events")])
    for login, status in ({**a, "secret": b["secret"]}, 0x0201), ({**a, "initiator": "iqn.2026-01.test:c"}, 0x0202):
        with pytest.raises(LoginRefused, match=f"{status:#06x}"):
            Session(login, first.portal)
    listing = subprocess.check_output(["iscsi-ls", "-i", a["initiator"], f"iscsi://{second.portal}"], text=True)
    assert all(f"Target:{a['target']} Portal:{target.portal},1" in listing for target in site.targets)

    refused("used over iSCSI", site.levee, "volume", "attach", "disk")
    one, other = connect(a, first), connect(b, second)
    assert one.portal == other.portal
    assert one.write(8, b"a" * BLOCK) == GOOD and other.read(8, BLOCK) == b"a" * BLOCK
    refused("used over iSCSI", site.levee, "volume", "migrate", "disk", "--to", "node-2")
    refused("has 2 initiators", site.levee, "volume", "unshare", "disk")

    site.levee("volume", "resize", "disk", "--size", "512M")
    wait_until("growth", lambda: one.call(b"\x25", reads=8)[1] == struct.pack(">II", (1 << 20) - 1, 512))
    assert one.reserve_out(REGISTER_ANYWAY, 0, 0, 0xA) == one.reserve_out(RESERVE, REGISTRANTS_WRITE, 0xA) == GOOD
    table = site.show()["iscsi"]["reservations"]
    assert table["reservation"] == "write-exclusive-registrants-only"
    assert [one["key"] for one in table["registrations"]] == ["000000000000000a"]
    site.levee("snapshot", "create", "disk@now")
    site.levee("volume", "create", "copy", "--from", "disk@now")
    assert "iscsi" not in site.levee("volume", "show", "copy")

    site.levee("volume", "disallow", "disk", b["initiator"])
    wait_until("the end of b's session", lambda: is_closed(other))
    assert one.read(8, BLOCK) == b"a" * BLOCK
    after = site.levee("volume", "disallow", "disk", "--all")
    assert not after["iscsi"]["served"] and not after["iscsi"]["reservations"]["registrations"]
    wait_until("the end of a's session", lambda: is_closed(one))


@pytest.mark.fast
def test_iscsi_fencing(site):
    survivor, victim = (connect(site.allow(host), site.targets[0]) for host in "ab")
    with closing(survivor), closing(victim):
        assert survivor.reserve_out(REGISTER_ANYWAY, 0, 0, 1) == victim.reserve_out(REGISTER_ANYWAY, 0, 0, 2) == GOOD
        assert victim.reserve_out(RESERVE, REGISTRANTS_WRITE, 2) == victim.write(0, b"b" * BLOCK) == GOOD
        assert survivor.reserve_out(PREEMPT, REGISTRANTS_WRITE, 1, 2) == survivor.write(0, b"a" * BLOCK) == GOOD
        assert victim.write(0, b"c" * BLOCK) == CONFLICT
        assert survivor.read(0, BLOCK) == b"a" * BLOCK


def test_iscsi_secret_file(site):
    """QEMU takes every byte of the file for the secret."""
    file = site.directory / "secret"
    initiator = site.allow("a", "--by-name", "--save-secret", str(file))["initiator"]
    secret, command = file.read_text(), ["qemu", "disk", "--initiator", initiator, "--secret-file", str(file)]
    assert str(file) in str(site.levee(*command)["command"])
    for content in f"{secret}\n".encode(), secret.encode("utf-8-sig"), secret.encode("utf-16"):
        file.write_bytes(content)
        refused("a part of the secret", site.levee, *command)


def test_iscsi_outages(site):
    first, second, third = site.targets
    login = site.allow("a")
    session = connect(login, first)
    assert session.write(0, b"1" * BLOCK) == session.reserve_out(REGISTER_ANYWAY, 0, 0, 1) == GOOD
    before = session.full_status()

    site.levee("down", "meta-1", "--kill")
    change = session.start(*reserve_out_command(RESERVE, REGISTRANTS_WRITE, 1))
    assert session.write(0, b"2" * BLOCK) == GOOD and session.read(0, BLOCK) == b"2" * BLOCK
    assert session.result(change)[0] == BUSY
    session.close()
    # Longer than the target usually keeps a volume without sessions.
    time.sleep(3)
    session = connect(login, first)
    site.levee("up", "meta-1", "--detach")

    # The target outlives its storage daemon, and sends its initiators elsewhere.
    site.levee("down", "node-1", "--kill")
    session.start_write(0, b"3" * BLOCK)
    wait_until("the end of the session", lambda: is_closed(session))
    session = connect(login, first)
    assert session.portal != first.portal and session.full_status() == before
    assert session.write(0, b"4" * BLOCK) == GOOD
    site.levee("up", "node-1", "--detach")

    # A frozen target finds its volume gone, and neither writes nor reports anything.
    frozen = second if session.portal == second.portal else third
    frozen.process.send_signal(signal.SIGSTOP)
    session.start_write(0, b"5" * BLOCK)
    report = session.start(struct.pack(">BB5xH", 0x5E, 3, 4096), reads=4096)
    site.levee("volume", "detach", "disk", "--force")
    with closing(connect(login, first)) as successor, closing(session):
        assert successor.write(0, b"6" * BLOCK) == GOOD
        frozen.process.send_signal(signal.SIGCONT)
        with pytest.raises(ConnectionError):
            session.result(report)
        assert successor.read(0, BLOCK) == b"6" * BLOCK
        first.process.terminate()
        assert first.process.wait() == 0
    shown = site.show()["iscsi"]
    assert not shown["served"] and first.portal not in shown["portals"]


def test_iscsi_burst(cluster, reserve_ports):
    """First logins that arrive at once leave room for each volume's other paths."""
    started, port = cluster("--nodes", "3", "--disk-size", "4G"), reserve_ports()
    names = [f"v{number}" for number in range(6)]
    for name in names:
        started.levee("volume", "create", name, "--size", "16M")
    logins = [started.levee("volume", "allow", name, "iqn.2026-01.test:a") for name in names]
    portals = [f"127.0.0.1:{port + offset}" for offset in range(3)]
    with targets.running(started, portals, "--max-connections", "12") as running, ExitStack() as stack:
        wait_until("all portals", lambda: len(started.levee("volume", "show", "v0")["iscsi"]["portals"]) == 3)
        # Longer than a target takes to learn of the others.
        time.sleep(2)
        with ThreadPoolExecutor(len(logins)) as pool:
            sessions = list(pool.map(lambda login: connect(login, running[0]), logins))
        for session in sessions:
            stack.callback(session.close)
        assert max(Counter(session.portal for session in sessions).values()) <= 12 // len(portals)


def test_iscsi_dead_daemon(site):
    """The login arrives before the meta servers know of the death."""
    login, target = site.allow("a"), site.targets[0]
    site.levee("down", "node-1", "--kill")
    begun = time.monotonic()
    try:
        session = Session(login, target.portal)
    except LoginRefused:
        assert time.monotonic() - begun >= CLAIM_TIME_S, "the target gave up before its timeout"
        session = connect(login, target)
    with closing(session):
        assert session.portal != target.portal and session.write(0, b"1" * BLOCK) == GOOD


def test_iscsi_health(site, reserve_ports):
    def subjects():
        command = [BIN / "levee", "--dir", site.directory, "--json", "doctor"]
        done = subprocess.run(command, check=False, capture_output=True)
        return set(re.findall(r'"(targets|target/[\w-]+)"', done.stdout.decode()))

    site.allow("a")
    alive, *dead = site.targets
    for target in dead:
        target.kill()
    wait_until("two silent targets", lambda: subjects() == {"target/node-2", "target/node-3"})
    wait_until("the portal that works comes first", lambda: site.allow("a")["portals"][0] == alive.portal)
    alive.process.terminate()
    wait_until("no target", lambda: "targets" in subjects())
    for target in dead:
        target.start()
    wait_until("all is well", lambda: not subjects())

    refused("has a target at", site.levee, "target", "--node", "node-2", "--listen", f"127.0.0.1:{reserve_ports()}")
    # A recovery of the meta servers can lose a portal.
    port = json.loads((site.directory / "cluster.json").read_text())["base_port"]
    token = (site.directory / "admin.token").read_text().strip()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    tls = ssl.create_default_context(cafile=site.directory / "ca.pem")
    with closing(HTTPSConnection("127.0.0.1", port, context=tls)) as api:
        api.request("PUT", "/v1/targets/node-2", '{"address": null}', headers)
        assert api.getresponse().status == 200
    wait_until("the portal is listed again", lambda: dead[0].portal in site.show()["iscsi"]["portals"])


def stamp(number):
    return struct.pack(">Q", number) * (BLOCK // 8)


def preempt(winner, victim, keys, number):
    """Preempts while the victim's writes are in flight. Returns the seconds taken, and how many of them succeeded."""
    assert victim.reserve_out(REGISTER_ANYWAY, 0, 0, keys[1]) == GOOD
    tags = [victim.start_write(8 * block, stamp(number)) for block in range(DEPTH // 4)]
    request = (PREEMPT_AND_ABORT if number % 4 < 2 else PREEMPT, REGISTRANTS_WRITE, *keys)
    begun, change = time.monotonic(), winner.start(*reserve_out_command(*request))
    for block in range(len(tags), DEPTH):
        tags.append(victim.start_write(8 * block, stamp(number)))
        time.sleep(0.00002)
    status = winner.result(change)[0]
    assert (winner.reserve_out(*request) if status == BUSY else status) == GOOD
    took, seen = time.monotonic() - begun, winner.read(0, DEPTH * BLOCK)
    late = [victim.start_write(8 * block, stamp(0)) for block in range(DEPTH // 2)]
    written = [victim.result(tag)[0] == GOOD for tag in tags]
    assert written == [seen[block * BLOCK :].startswith(stamp(number)) for block in range(DEPTH)]
    assert GOOD not in [victim.result(tag)[0] for tag in late] and victim.write(0, stamp(0)) == CONFLICT
    assert winner.read(0, DEPTH * BLOCK) == seen, f"a write landed after preemption {number}"
    return took, sum(written)


def test_iscsi_preemptions(site):
    """ROUNDS times, with a killed target in every 50th."""
    rounds, logins = int(os.environ.get("ROUNDS", "100")), [site.allow("a"), site.allow("b")]
    sessions, times, written = [connect(login, site.targets[0]) for login in logins], [], 0
    assert sessions[0].reserve_out(REGISTER_ANYWAY, 0, 0, 1) == GOOD
    assert sessions[0].reserve_out(RESERVE, REGISTRANTS_WRITE, 1) == GOOD
    for number in range(1, rounds + 1):
        winner, victim = number % 2, 1 - number % 2
        assert sessions[winner].reserve_out(REGISTER_ANYWAY, 0, 0, winner + 1) == GOOD
        if number % 50 == 0:
            table = sessions[winner].full_status()
            serving = [target.portal for target in site.targets].index(sessions[0].portal)
            for block in range(DEPTH):
                sessions[victim].start_write(8 * block, stamp(1 << 40))
            site.targets[serving].kill()
            for session in sessions:
                session.close()
            sessions = [connect(login, site.targets[serving - 1]) for login in logins]
            assert sessions[winner].full_status() == table
            site.targets[serving].start()
        took, count = preempt(sessions[winner], sessions[victim], (winner + 1, victim + 1), number)
        times.append(took)
        written += count
    for session in sessions:
        session.close()
    assert written > 0, "no preemption has met a write"
    print(f"{rounds} preemptions, median {1000 * statistics.median(times):.1f} ms")
    print(f"{written} of {rounds * DEPTH} concurrent writes got in before them")


def recover_meta_server(site, backup):
    url = site.levee("meta", "list")["items"][0]["url"]
    site.levee("down", "meta-1", "--kill")
    directory = site.directory / "meta-1"
    shutil.rmtree(directory)
    directory.mkdir(0o700)
    command = [BIN / "levee-metad", "recover", "--from", backup, "--dir", directory, "--id", "1", "--url", url]
    preview = subprocess.run(command, check=False, capture_output=True, text=True)
    code = re.search(r"--confirm (\w{8})", preview.stdout + preview.stderr)[1]
    subprocess.run([*command, "--no-added-nodes", "--confirm", code], check=True, capture_output=True)
    site.levee("up", "meta-1", "--detach")


def test_iscsi_recovery(site, tmp_path):
    """The recovered state lacks a preemption. Its victim must not write again."""
    target, a, b = site.targets[0], site.allow("a"), site.allow("b")
    survivor, victim = connect(a, target), connect(b, target)
    assert survivor.reserve_out(REGISTER_ANYWAY, 0, 0, 0xA) == victim.reserve_out(REGISTER_ANYWAY, 0, 0, 0xB) == GOOD
    assert victim.reserve_out(RESERVE, REGISTRANTS_WRITE, 0xB) == victim.write(0, b"b" * BLOCK) == GOOD
    site.levee("meta", "backup", str(tmp_path / "backup"))
    assert survivor.reserve_out(PREEMPT, REGISTRANTS_WRITE, 0xA, 0xB) == survivor.write(0, b"a" * BLOCK) == GOOD
    recover_meta_server(site, tmp_path / "backup")

    doctor = [BIN / "levee", "--dir", site.directory, "doctor"]

    def doctor_says(words):
        return words in subprocess.run(doctor, check=False, capture_output=True, text=True).stdout

    wait_until("advice", lambda: doctor_says(f"nobody has confirmed {a['initiator']}, {b['initiator']}"))
    assert doctor_says("--secret-file")
    for session in survivor, victim:
        wait_until("the end of a session", lambda session=session: is_closed(session))
    assert site.allow("a")["secret"] == a["secret"]
    assert "initiators unconfirmed" in site.show()["status"]
    with pytest.raises(LoginRefused, match=f"{UNAVAILABLE:#06x}"):
        Session(b, target.portal)
    # The removal opens the volume, while the victim keeps trying.
    with ThreadPoolExecutor() as pool:
        removal = pool.submit(site.levee, "volume", "disallow", "disk", b["initiator"])
        while not removal.done():
            with pytest.raises(LoginRefused):
                Session(b, target.portal)
        removal.result()
    with closing(connect(a, target)) as session:
        assert session.read(0, BLOCK) == b"a" * BLOCK
        assert doctor_says(f"is reserved by {b['initiator']}") and doctor_says(f"0x{0xB:016x}")
        site.allow("b", "--by-name")
        assert doctor_says(f"is reserved by {b['initiator']}"), "its key belongs to a session, not to the name"
        assert session.reserve_out(PREEMPT, REGISTRANTS_WRITE, 0xA, 0xB) == GOOD
        assert not doctor_says("is reserved by")


def test_iscsi_libvirt_schema(site, tmp_path):
    initiator, domain = site.allow("a", "--by-name")["initiator"], tmp_path / "domain.xml"
    command = [BIN / "levee", "--dir", site.directory, "qemu", "disk", "--initiator", initiator, "--libvirt"]
    domain.write_bytes(subprocess.check_output(command))
    subprocess.run(["virsh", "--connect", "test:///default", "define", "--validate", domain], check=True)


def test_iscsi_strangers(site):
    target, rng = site.targets[0], random.Random(int(os.environ.get("SEED", "1")))
    login, address = site.allow("a"), ("127.0.0.1", int(site.targets[0].portal.split(":")[1]))
    text = f"InitiatorName={login['initiator']}\0TargetName={login['target']}\0AuthMethod=CHAP\0".encode()
    request = struct.pack(">BBxxI40x", 0x43, 0x81, len(text)) + text + bytes(-len(text) % 4)
    with closing(connect(login, target)) as session, ExitStack() as idle:
        assert session.write(0, stamp(1)) == GOOD
        for number in range(3000):
            mutated = bytearray(request * rng.randint(1, 3))
            for _ in range(rng.randint(0, 4)):
                mutated[rng.randrange(len(mutated))] = rng.randrange(256)
            stranger = socket.create_connection(address)
            with suppress(ConnectionError):
                stranger.sendall(mutated[: rng.randint(1, 2 * len(mutated))])
            if number % 10:
                stranger.close()
            else:
                idle.enter_context(stranger)
        wait_until("strangers are displaced", lambda: len(os.listdir(f"/proc/{target.process.pid}/fd")) < 200)
        assert session.read(0, BLOCK) == stamp(1)
        with closing(connect(site.allow("b"), target)) as other:
            assert other.read(0, BLOCK) == stamp(1)
    assert [line for line in target.log.read_text().splitlines() if "meta servers" not in line] == []
