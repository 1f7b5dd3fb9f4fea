"""Advice about replication groups. Each group has one volume with the same name."""

import pytest
from framework.advice import paste
from framework.sites import joined
from framework.wait import wait_until


@pytest.fixture
def sites(start, reserve_ports):
    """Yields the administrators of two sites, and a function that creates a group."""
    admins = start(1), start(1)
    with joined([admin.cluster for admin in admins], [reserve_ports(), reserve_ports()], delay_s=0) as pair:

        def replicate(primary, name):
            peer = pair[1 - admins.index(primary)].address
            primary.fill(name, "--copies 1")
            primary.levee(f"replication create {name} {name} --peer {peer} --interval 5s", f"replication sync {name}")
            primary.shell(f"cp {name}.raw '{admins[1 - admins.index(primary)].directory}'")

        yield *admins, replicate


def test_advice_two_primaries(sites):
    a, b, replicate = sites
    replicate(a, "db")
    a.levee("replication demote db")
    b.follow("db has no primary", "replication promote")
    b.levee("replication sync db")

    a.levee("replication promote db --force")
    b.follow("the other site was promoted", "--force")
    a.follow("db has two primaries", "replication rejoin")
    b.levee("replication sync db")
    a.sees_all_well()
    b.sees_all_well()
    b.check_data("db")


def test_advice_differing_standby(sites):
    a, b, replicate = sites
    b.fill("db", "--copies 1")
    a.fill("db", "--copies 1")
    replicate(a, "first")
    a.levee("replication add first db")
    b.follow("does not replicate volume db", "replication adopt", edit=lambda command: f"{command} --yes")
    a.levee("replication sync first", "replication verify first")

    # Only the replicator should use this socket. It refuses others during each cycle.
    socket = f"run/_{b.levee('volume show db')['id']}.sock"
    overwrite = f"levee-bench --socket {socket} --rw randwrite --time 1"
    wait_until("the socket to be free", lambda: paste(overwrite, b.directory).returncode == 0)
    assert a.attempt("replication verify first").returncode == 1
    a.follow("has a standby of volume db that differs", "replication resync")
    a.levee("replication sync first", "replication verify first", "replication demote first")
    b.levee("replication promote first")
    b.check_data("db", a.directory / "db")


def test_advice_suspended_groups(sites):
    """Site A is recovered. As primary and as standby, it keeps one group and gives up another."""
    a, b, replicate = sites
    for primary, name in (a, "kept"), (a, "ceded"), (b, "taken"), (b, "followed"):
        replicate(primary, name)
    a.back_up_metadata()
    a.recover_metadata()
    a.sees_end_of("volumes stay offline")

    a.follow("kept is suspended", "--force")
    # Site A reports two primaries instead, once it has heard of the promotion.
    condition = a.sees("ceded is suspended")
    b.levee("replication promote ceded --force")
    a.paste(condition, "replication rejoin")
    a.follow("followed is suspended", "replication rejoin")
    a.follow("taken is suspended", "--content point")
    b.follow("taken has two primaries", "replication rejoin")
    for primary, name in (a, "kept"), (b, "ceded"), (a, "taken"), (b, "followed"):
        primary.levee(f"replication sync {name}")
        primary.check_data(name)
    a.sees_all_well()
    b.sees_all_well()
