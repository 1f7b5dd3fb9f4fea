"""Short rounds of fault injection and of fuzzing."""

import os
import subprocess

import pytest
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
        return subprocess.Popen(command, stdout=subprocess.DEVNULL)

    runs = {target: start(target) for target in ("link", "admin", "raft", "front-end")}
    runs["strangers"] = start("strangers", "--time", "24")
    assert [target for target, run in runs.items() if run.wait() != 0] == []
