"""Cycles leave nothing behind: after ten times as many, the daemons hold and have recorded no more.

ROUNDS sets the number of cycles (300).
"""

import json
import os
import re
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
from framework import nbd
from framework.sites import joined

DAEMONS = ["meta-1", "node-1"]
# For the allocator's pages, and the Raft log between two snapshots.
MEMORY_SLACK_KIB = 16 << 10
# An operator's command is logged as a request and as an audit record.
SYNC_LOG_BYTES = 320


def series(site):
    """The names and labels of the meta server's and the storage daemon's metrics."""
    directory, port = site.cluster.directory, site.cluster.port
    headers = {"Authorization": f"Bearer {(directory / 'admin.token').read_text().strip()}"}
    trusting = ssl.create_default_context(cafile=directory / "ca.pem")
    urls = [f"https://127.0.0.1:{port}{path}" for path in ("/metrics", "/v1/nodes/1/daemon/metrics")]
    texts = [urlopen(Request(url, headers=headers), context=trusting).read().decode() for url in urls]
    lines = [line for text in texts for line in text.splitlines()]
    return {line.rpartition(" ")[0] for line in lines if not line.startswith("#")}


def footprint(site):
    cluster = site.cluster
    pids = [*map(cluster.pid, DAEMONS), site.replicator.pid]
    return {
        "memory": [int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) for pid in pids],
        "audit records": len(cluster.output("--json", "audit").splitlines()),
        "log bytes": sum((cluster.directory / f"log/{daemon}.log").stat().st_size for daemon in DAEMONS),
    }


@pytest.mark.slow
def test_cycles(cluster, reserve_ports):
    cycles = int(os.environ.get("ROUNDS", "300"))
    clusters = [cluster("--nodes", "1", "--disk-size", "2G") for _ in range(2)]
    with joined(clusters, [reserve_ports(), reserve_ports()], delay_s=0) as sites, nbd.exporting(clusters[0]) as path:
        sites[0].levee("volume", "create", "v", "--size", "4M", "--copies", "1")
        sites[0].levee("replication", "create", "db", "v", "--peer", sites[1].address, "--interval", "5s")
        # Reading the audit log creates a series of its own.
        for site in sites:
            footprint(site)
        footprints, seen = [], [set(), set()]
        with nbd.connected(path, "v") as disk:
            for cycle in range(1, cycles + 1):
                # In one chunk, because each busy chunk has a series.
                disk.write(cycle % 16 * 4096, os.urandom(4096))
                with ThreadPoolExecutor(1) as pool:
                    synced = pool.submit(sites[0].levee, "replication", "sync", "db")
                    # Series that exist only during a cycle count too.
                    while cycle % (cycles // 100) == 0 and not synced.done():
                        for known, site in zip(seen, sites, strict=True):
                            known |= series(site)
                synced.result()
                if cycle in (cycles // 10, cycles):
                    both = zip(seen, sites, strict=True)
                    footprints.append([{**footprint(site), "series": set(known)} for known, site in both])
    print(json.dumps(footprints, default=len))
    later = cycles - cycles // 10
    for syncs, early, late in zip([later, 0], *footprints, strict=True):
        # Only the operator's commands are recorded.
        assert late["audit records"] - early["audit records"] == syncs
        assert late["series"] == early["series"]
        assert late["log bytes"] - early["log bytes"] <= SYNC_LOG_BYTES * syncs + 10 * later
        assert all(now <= then + MEMORY_SLACK_KIB for then, now in zip(early["memory"], late["memory"], strict=True))
