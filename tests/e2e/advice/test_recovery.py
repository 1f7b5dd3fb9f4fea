"""Advice about lost meta servers, and about what a recovered state lacks."""

import shutil
from contextlib import contextmanager

from framework import targets
from framework.wait import wait_until


def test_advice_meta_servers(start):
    admin = start(1, "--metas=3")
    admin.levee("down meta-3 --kill")
    shutil.rmtree(admin.directory / "meta-3")
    condition = admin.sees("meta server 3 .* does not answer", "meta replace")
    log = admin.directory / "log/meta-3.log"
    # `levee up` gives it a join token.
    with admin.background(f"{admin.program} up --detach meta-3"):
        wait_until("the new meta server", lambda: log.read_text().count("member 3 serves") == 2)
        admin.paste(condition, "meta replace")
        admin.sees_end_of("meta server 3")
    admin.levee("down meta-1 --kill")
    admin.sees("meta server 1 .* does not answer", "meta replace")

    admin.levee("down meta-2 --kill")
    assert "--confirm" in admin.run_advice("no leader", "levee-metad recover")


def test_advice_awaited_nodes(start):
    admin = start(3)
    admin.fill("v")
    admin.levee("up --detach --nodes 4")
    admin.back_up_metadata()
    admin.recover_metadata("")
    assert "node-4" in admin.run_advice("nodes may have joined", "node list")
    admin.follow("volumes stay offline", "meta confirm-nodes")
    admin.sees_all_well()

    admin.back_up_metadata()
    admin.levee("down node-3 --kill")
    admin.recover_metadata("--added-nodes lost")
    admin.follow("until node 'lost' reports", "meta confirm-nodes")
    admin.follow("until node 'node-3' reports", "node remove")
    admin.sees_all_well()
    admin.check_data("v")


def test_advice_unknown_volumes(start):
    admin = start(1)
    admin.back_up_metadata()
    for name in "kept", "scratch":
        admin.fill(name, "--copies 1")
    kept, scratch = (str(admin.levee(f"volume show {name}")["id"]) for name in ("kept", "scratch"))
    admin.recover_metadata()
    assert {kept, scratch} <= set(admin.run_advice("no known volume", "unknown-volumes").split())
    admin.run_advice("no known volume", "adopt-volume", edit=lambda command: command.replace("ID NAME", f"{kept} back"))
    admin.follow("no known volume", "free-volume", edit=lambda command: command.replace(" ID", f" {scratch}"))
    admin.sees_all_well()
    admin.levee("volume export back exported --format raw")
    admin.shell("cmp --bytes 4M exported kept.raw")


def test_advice_blocked_volumes(start):
    """The recovered state has volumes of each kind whose copies were deleted after the backup."""
    admin = start(1)
    for name in "accepted", "deleted", "trashed", "undeleted", "parent":
        admin.fill(name, "--copies 1")
    admin.levee("image import parent.raw golden --copies 1", "volume delete trashed", "volume delete undeleted")
    admin.levee("snapshot create parent@s", "volume create clone --from parent@s")
    admin.levee("snapshot delete parent@s", "volume delete parent --purge")
    admin.back_up_metadata()
    admin.levee(*(f"volume delete {name} --purge" for name in ("accepted", "deleted", "clone")))
    admin.levee("image delete golden", "trash empty")
    wait_until("an empty disk", lambda: all(disk["used"] == disk["replicas"] == 0 for disk in admin.levee("disk list")))
    admin.recover_metadata()

    admin.follow("'accepted' is blocked", "accept-loss")
    admin.follow("'deleted' is blocked", "volume delete")
    admin.follow("image 'golden' is blocked", "image delete")
    admin.follow("'trashed' in the trash is blocked", "volume purge")
    condition = admin.sees("'undeleted' in the trash is blocked")
    admin.levee("volume undelete undeleted")
    admin.paste(condition, "accept-loss")
    admin.follow("the deleted volume or image", "accept-loss")
    admin.sees_all_well()
    admin.shell("truncate --size 4M zeros.raw")
    for name in "accepted", "undeleted", "clone":
        admin.check_data(name, "zeros")


def test_advice_absent_disks(start):
    admin = start(1)
    admin.fill("v", "--copies 1")
    admin.back_up_metadata()
    admin.levee("down node-1")
    admin.shell("mv node-1/disk-1.img away.img && levee-stored format node-1/disk-1.img --size 2G --cores 1")
    admin.recover_metadata()
    admin.levee("up --detach")
    listed = admin.run_advice("'v' is blocked", "disk list")
    assert "missing" in listed or "failed" in listed, listed
    admin.levee("down node-1")
    admin.shell("mv away.img node-1/disk-1.img")
    admin.levee("up --detach")
    admin.sees_all_well()
    admin.check_data("v")


def test_advice_initiators(start, reserve_ports):
    admin = start(1)
    with targets.running(admin.cluster, [f"127.0.0.1:{reserve_ports()}"]):
        for name in "kept", "fenced":
            admin.levee(f"volume create {name} --size 4M --copies 1", f"volume allow {name} iqn.2026-01.test:{name}")
        admin.back_up_metadata()
        admin.recover_metadata()
        for name, choice in ("kept", "volume allow"), ("fenced", "volume disallow"):
            condition = admin.sees(f"volume {name} is not served over iSCSI")
            admin.paste(condition, choice)
            assert ("iqn.2026-01.test" in admin.paste(condition, "volume show")) == (name == "kept")
        admin.sees_all_well()


@contextmanager
def stalled_import(admin, name):
    """Yields an import that waits for chunks, because the only disk has no weight."""
    admin.levee("disk weight 1 100", f"volume create {name} --size 4M --copies 1", "disk weight 1 0")
    with admin.background(f"{admin.program} volume import data.raw {name}") as process:
        admin.sees(f"{name} is being filled")
        yield process


def test_advice_killed_import(start):
    admin = start(1)
    admin.fill("data", "--copies 1")
    for name in "first", "second":
        with stalled_import(admin, name) as process:
            process.kill()
    admin.levee("disk weight 1 100")
    admin.run_advice("first is incomplete", "volume detach")
    admin.follow("first is incomplete", "volume delete")
    admin.sees("second is incomplete")
    refusal = admin.attempt("snapshot create second@s").stderr
    for step in "volume detach", "volume delete":
        admin.paste(refusal, step)
    admin.sees_all_well()


def test_advice_doubtful_import(start):
    admin = start(1)
    admin.fill("data", "--copies 1")
    with stalled_import(admin, "finished") as process:
        admin.back_up_metadata()
        admin.levee("disk weight 1 100")
        assert process.wait() == 0
    admin.recover_metadata()
    admin.levee("disk weight 1 100")
    admin.sees_end_of("volumes stay offline")
    admin.follow("whether its import finished", "accept-loss")
    admin.sees_all_well()
    admin.check_data("finished", "data")
