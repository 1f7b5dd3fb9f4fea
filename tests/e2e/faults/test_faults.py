"""Short rounds of fault injection and of fuzzing."""

import os
import socket
import subprocess
from contextlib import ExitStack

import pytest
from framework import ports, scripts
from framework.paths import BIN, TARGET


@pytest.mark.root
@pytest.mark.slow
def test_faults(script):
    script("faults-short")


@pytest.mark.slow
def test_fuzz_ports(reserve_ports):
    def start(target, *options):
        place = ["--dir", TARGET / f"fuzz-{target}", "--base-port", str(reserve_ports())]
        command = [BIN / "levee-fuzz", target, *options, "--seed", os.environ.get("SEED", "1"), *place]
        return stack.enter_context(scripts.started(command, stdout=subprocess.DEVNULL))

    with ExitStack() as stack:
        runs = {target: start(target) for target in ("link", "admin", "raft", "front-end")}
        runs["strangers"] = start("strangers", "--time", "24")
        assert [target for target, run in runs.items() if run.wait() != 0] == []


def inject_under_light_load(kinds, rounds, folder, base_port):
    faults = ["--rounds", str(rounds), "--seed", "1", "--kinds", kinds, "--stall-limit", "300"]
    load = ["--volumes", "1", "--volume-size", "64M", "--size-limit", "8M", "--qd", "2", "--queues", "1"]
    place = ["--address", "127.0.0.1", "--dir", TARGET / folder, "--base-port", str(base_port)]
    scripts.run([BIN / "levee-faults", *faults, *load, *place], None)


@pytest.mark.fast
def test_faults_fast(reserve_ports):
    inject_under_light_load("kill,all-killed", 3, "faults-fast", reserve_ports())


def test_faults_stay_within_their_ports(reserve_ports):
    """The second site needs most ports. The next block belongs to another test."""
    base = reserve_ports()
    while (following := reserve_ports()) != base + ports.BLOCK:
        base = following
    with socket.create_server(("127.0.0.1", following)):
        inject_under_light_load("site-outage", 1, "faults-ports", base)
