"""`levee-bench cluster` measures an existing cluster, and leaves nothing in it."""

import json
import os
import signal
import subprocess

import pytest
from framework.commands import clean_environment
from framework.paths import BIN, ROOT

JOBS = ["randwrite-qd1", "randwrite-qd32", "randread-qd1", "randread-qd32", "write", "read", "mixed-70-30"]


def start(cluster, *options, size="8M", **settings):
    command = [BIN / "levee-bench", "cluster", "--dir", cluster.directory, "--size", size, "--json", *options]
    environment = clean_environment() | settings
    return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def check_jobs(printed):
    jobs = json.loads(printed)["jobs"]
    assert [job["job"] for job in jobs] == JOBS
    assert all(job["iops"] > 0 and job["p99_us"] >= job["p50_us"] > 0 for job in jobs)


@pytest.mark.fast
def test_scratch_volume(cluster):
    site = cluster("--nodes", "1", "--disk-size", "2G")
    site.levee("volume", "create", "other", "--size", "8M", "--copies", "1")

    def ends(bench, status):
        printed, said = bench.communicate()
        assert bench.returncode == status, said
        assert [volume["name"] for volume in site.levee("volume", "list")] == ["other"]
        assert site.levee("trash", "list") == []
        return printed, said

    check_jobs(ends(start(site, "--time", "1", "--", "--copies", "1", "--encrypt"), 0)[0])
    assert "nowhere" in ends(start(site, "--node", "nowhere", "--", "--copies", "1", "--protect"), 1)[1]
    assert "smaller --size" in ends(start(site, "--", "--copies", "1", size="1900M"), 1)[1]
    site.levee("project", "create", "team")
    token = site.levee("token", "create", "team", "--role", "operator", "--project", "team")["token"]
    said = ends(start(site, "--node", "nowhere", "--", "--copies", "1", LEVEE_TOKEN=token), 1)[1]
    assert "free space is not checked" in said and "nowhere" in said
    assert "printed no volume" in ends(start(site, "--", "--help"), 1)[1]
    assert "libblkio" in ends(start(site, "--fio", "/bin/true"), 1)[1]
    for number in signal.SIGINT, signal.SIGHUP:
        # The runner itself may have been started with nohup.
        before = signal.signal(number, signal.SIG_DFL)
        interrupted = start(site, "--time", "3600", "--", "--copies", "1")
        signal.signal(number, before)
        next(line for line in interrupted.stderr if line.startswith("filling"))
        interrupted.send_signal(number)
        assert "interrupted" in ends(interrupted, 1)[1]
    unheard = start(site, "--node", "nowhere", "--", "--copies", "1")
    unheard.stderr.close()
    unheard.stderr = None
    ends(unheard, 1)


@pytest.mark.slow
def test_fio(reserve_ports):
    command = [ROOT / "perf/scripts/bench-fio", "--size", "64M", "--time", "1", "--json"]
    printed = subprocess.check_output(command, env={**os.environ, "BASE_PORT": str(reserve_ports())}, text=True)
    check_jobs(printed)
    assert json.loads(printed)["generator"].startswith("fio-")
