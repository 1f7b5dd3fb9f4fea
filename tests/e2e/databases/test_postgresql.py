"""PostgreSQL recovers at the second site after a forced promotion, with its data and its WAL on different volumes."""

import random
import time
from pathlib import Path

import pytest
from databases.host import hosts, rounds
from framework.sites import NODE, joined, set_link
from framework.wait import wait_until

GROUP = "pg"
VOLUMES = ("pg-data", "pg-wal")
INTERVAL_S = 5
SETTINGS = (
    "listen_addresses=",
    # System V segments disappear with the host's IPC namespace.
    "dynamic_shared_memory_type=sysv",
    # Frequent evictions and checkpoints keep both volumes busy, so that an inconsistent point would show.
    "shared_buffers=2MB",
    "backend_flush_after=64kB",
    "min_wal_size=2MB",
    "max_wal_size=4MB",
    "checkpoint_warning=0",
)
SUMS = """select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
    (select sum(bbalance) from pgbench_branches), (select sum(delta) from pgbench_history)"""


def programs():
    found = [server.parent for server in Path("/usr/lib/postgresql").glob("*/bin/postgres")]
    found = [directory for directory in found if (directory / "pg_amcheck").exists()]
    assert found, "PostgreSQL is not installed; run tools/dev/deps"
    return max(found)


class Server:
    """It listens only on a socket, in a directory that only its user can enter."""

    def __init__(self, host):
        self.host = host
        self.data, self.wal = (host.mount(volume) / "pg" for volume in VOLUMES)
        self.sockets = host.directory / "sockets"
        host.run("install", "-d", "--owner=postgres", "--group=postgres", "--mode=700", self.sockets)

    def command(self, program, *arguments):
        user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        return [*user, "env", f"PGHOST={self.sockets}", f"HOME={self.sockets}", programs() / program, *arguments]

    def run(self, program, *arguments):
        return self.host.run(*self.command(program, *arguments))

    def query(self, text):
        row = self.run("psql", "--no-psqlrc", "--no-align", "--tuples-only", "--command", text)
        return [int(value) for value in row.split("|")]

    def transactions(self):
        return self.query("select count(*) from pgbench_history")[0]

    def create(self):
        self.host.run("install", "-d", "--owner=postgres", "--group=postgres", "--mode=700", self.data, self.wal)
        options = ["--data-checksums", "--wal-segsize=1", "--auth=trust", "--no-sync"]
        self.run("initdb", *options, "--waldir", self.wal, self.data)
        # Each host has other mount points.
        self.host.run("ln", "--symbolic", "--relative", "--force", "--no-dereference", self.wal, self.data / "pg_wal")
        self.host.run("sync", "--file-system", self.data, self.wal)
        self.start()
        self.run("pgbench", "--initialize", "--quiet")

    def start(self):
        # All hosts share process ids, so the lock file of another host may name a live process.
        self.host.run("rm", "-f", self.data / "postmaster.pid")
        settings = [f"--{setting}" for setting in SETTINGS]
        server = self.host.start("postgres", *self.command("postgres", "-D", self.data, "-k", self.sockets, *settings))

        def is_ready():
            assert server.poll() is None, self.host.log("postgres")
            return "ready to accept connections" in self.host.log("postgres")

        wait_until("PostgreSQL accepts connections", is_ready)

    def start_load(self):
        # Without --no-vacuum, pgbench empties the history.
        return self.host.start("pgbench", *self.command("pgbench", "--no-vacuum", "--client=4", "-R200", "-T3600"))

    def check(self):
        assert "automatic recovery in progress" in self.host.log("postgres")
        self.run("pg_amcheck", "--install-missing", "--heapallindexed", "postgres")
        sums = self.query(SUMS)
        assert len(set(sums)) == 1, f"the sums of accounts, tellers, branches and history differ: {sums}"


def lose_site(server, primary, standby):
    """Promotes the standby under load. Returns the number of transactions that it must have."""
    before = server.transactions()
    load = server.start_load()

    def has_progressed():
        assert load.poll() is None, server.host.log("pgbench") + server.host.log("postgres")
        return server.transactions() >= before + 100

    wait_until("pgbench commits", has_progressed)
    shipped = server.transactions()
    primary.levee("replication", "sync", GROUP, "--timeout", "100s")
    # Any phase of a cycle, including its transfer.
    time.sleep(random.uniform(0, INTERVAL_S + 2))
    set_link((primary, standby), False)
    begun = time.monotonic()
    standby.levee("replication", "promote", GROUP, "--force")
    print(f"promoted in {time.monotonic() - begun:.2f} s, at {server.transactions()} transactions")
    assert has_progressed()
    server.host.crash()
    return shipped


def rejoin(former, primary):
    for volume in VOLUMES:
        former.levee("volume", "detach", "--force", volume)
    set_link((former, primary), True)
    group = former.levee("replication", "rejoin", GROUP, "--timeout", "100s")
    assert group["role"] == "standby"
    primary.levee("replication", "sync", GROUP, "--timeout", "100s")
    # A volume can keep the data of only 32 rollbacks.
    former.levee("snapshot", "delete", *(f"{volume}@{group['unshipped']}" for volume in VOLUMES))


@pytest.mark.root
@pytest.mark.devices
def test_postgresql(cluster, reserve_ports):
    with hosts() as boot:
        clusters = [cluster("--nodes", "1", "--disk-size", "4G") for _ in range(2)]
        with joined(clusters, [reserve_ports(), reserve_ports()]) as (primary, standby):
            for volume in VOLUMES:
                primary.levee("volume", "create", volume, "--size", "256M", "--copies", "1")
            server = Server(boot(primary.cluster, NODE))
            server.create()
            options = ["--peer", standby.address, "--interval", f"{INTERVAL_S}s"]
            primary.levee("replication", "create", GROUP, *VOLUMES, *options)
            primary.levee("replication", "sync", GROUP, "--timeout", "100s")
            for _ in range(rounds(1)):
                shipped = lose_site(server, primary, standby)
                primary, standby = standby, primary
                begun = time.monotonic()
                server = Server(boot(primary.cluster, NODE))
                server.start()
                print(f"recovered in {time.monotonic() - begun:.2f} s, with {server.transactions()} transactions")
                server.check()
                assert server.transactions() >= shipped, "transactions from before `replication sync` are lost"
                rejoin(standby, primary)
