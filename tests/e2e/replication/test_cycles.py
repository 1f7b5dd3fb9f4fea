"""Cycles leave nothing behind: after ten times as many, the daemons hold and have recorded no more.

ROUNDS sets the number of cycles (800). Many groups share them, because the shortest interval is five seconds, and
`levee replication sync` would leave an audit record and an idempotency key each time.
"""

import json
import os
import re
import ssl
import time
from contextlib import ExitStack
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from framework import nbd
from framework.sites import joined

DAEMONS = ["meta-1", "node-1"]
GROUPS = 40
# A retry can be the first use of a route or a status. Their number is fixed, unless a route contains an id.
BY_ROUTE = re.compile(r'levee_meta_requests_total\{method="[A-Z]+",route="/v1/[a-z_/{}-]+",status="\d+"\}')
# It exists only while the volume is busy enough, which depends on the machine's load.
BUSY_CHUNK = re.compile(r'levee_volume_hot_chunk_requests_per_second\{volume="v\d+",chunk="0"\}')
# The storage daemons grow by up to 10 MiB in the first two minutes, and then vary by 3 MiB.
WARM_UP_KIB = 16 << 10
MEMORY_SLACK_KIB = 8 << 10


def series(site):
    """The names and labels of the meta server's and the storage daemon's metrics."""
    directory, port = site.cluster.directory, site.cluster.port
    headers = {"Authorization": f"Bearer {(directory / 'admin.token').read_text().strip()}"}
    trusting = ssl.create_default_context(cafile=directory / "ca.pem")
    urls = [f"https://127.0.0.1:{port}{path}" for path in ("/metrics", "/v1/nodes/1/daemon/metrics")]
    texts = [urlopen(Request(url, headers=headers), context=trusting).read().decode() for url in urls]
    lines = [line for text in texts for line in text.splitlines()]
    samples = [line for line in lines if not (line.startswith("#") or BY_ROUTE.match(line) or BUSY_CHUNK.match(line))]
    return {line.rpartition(" ")[0] for line in samples}


def memory_kib(site):
    pids = [*map(site.cluster.pid, DAEMONS), site.replicator.pid]
    return [int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) for pid in pids]


def memory_at_rest_kib(site):
    """The least of several samples, because the buffers of running cycles grow with the machine's load."""
    samples = []
    for _ in range(15):
        time.sleep(1)
        samples.append(memory_kib(site))
    return [min(of_one) for of_one in zip(*samples, strict=True)]


def footprint(site):
    cluster = site.cluster
    return {
        "audit records": len(cluster.output("--json", "audit").splitlines()),
        "log bytes": sum((cluster.directory / f"log/{daemon}.log").stat().st_size for daemon in DAEMONS),
    }


def sent_bytes(site):
    return {group["name"]: group["sent_bytes"] for group in site.levee("replication", "list")}


@pytest.mark.slow
def test_cycles(cluster, reserve_ports):
    cycles = int(os.environ.get("ROUNDS", "800"))
    clusters = [cluster("--nodes", "1", "--disk-size", "16G") for _ in range(2)]
    with ExitStack() as stack:
        sites = stack.enter_context(joined(clusters, [reserve_ports(), reserve_ports()], delay_s=0))
        path = stack.enter_context(nbd.exporting(clusters[0]))
        disks = []
        for name in (f"v{number}" for number in range(GROUPS)):
            sites[0].levee("volume", "create", name, "--size", "4M", "--copies", "1")
            sites[0].levee("replication", "create", name, name, "--peer", sites[1].address, "--interval", "5s")
            disks.append(stack.enter_context(nbd.connected(path, name)))
        # Reading the audit log creates a series of its own.
        for site in sites:
            footprint(site)
        footprints, seen, sent = [], [set(), set()], sent_bytes(sites[0])
        done = polls = 0
        for goal in (cycles // 10, cycles // 2, cycles):
            progressed = time.monotonic()
            while done < goal:
                for disk in disks:
                    # In one chunk, because each busy chunk has a series.
                    disk.write(polls % 16 * 4096, os.urandom(4096))
                time.sleep(2)
                before, sent = sent, sent_bytes(sites[0])
                if ended := sum(sent[name] != before[name] for name in sent):
                    done, progressed = done + ended, time.monotonic()
                assert time.monotonic() < progressed + 120, "no cycle ends"
                polls += 1
                # Series that exist only during a cycle count too.
                for known, site in zip(seen, sites, strict=True):
                    known |= series(site)
            both = zip(seen, sites, strict=True)
            footprints.append(
                [{"memory": memory_at_rest_kib(site), **footprint(site), "series": set(known)} for known, site in both]
            )
    print(json.dumps(footprints, default=len))
    for early, halfway, late in zip(*footprints, strict=True):
        assert late["audit records"] == early["audit records"]
        assert late["series"] == early["series"]
        assert late["log bytes"] - early["log bytes"] <= 10 * cycles
        for before, slack in ((early, WARM_UP_KIB), (halfway, MEMORY_SLACK_KIB)):
            assert all(now <= then + slack for then, now in zip(before["memory"], late["memory"], strict=True))
