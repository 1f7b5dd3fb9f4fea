"""Advice about copies that are damaged or lost."""

import mmap
import os
from contextlib import contextmanager

from advice.admin import MIB
from framework.wait import wait_until

BLOCK = 4096


@contextmanager
def disk_of(admin, node):
    with (admin.directory / node / "disk-1.img").open("r+b") as file, mmap.mmap(file.fileno(), 0) as disk:
        yield disk
        disk.flush()


def first_index_page(disk):
    """Returns the offset of the first index page in the newest checkpoint; see docs/internals/disk-format.md."""

    def number(offset, length):
        return int.from_bytes(disk[offset : offset + length], "little")

    segments = MIB + 16 * BLOCK
    root = max(MIB, MIB + 8 * BLOCK, key=lambda offset: number(offset + 24, 8))
    checkpoint = segments + number(root + 104, 4) * 4 * MIB
    replicas = next(at for at in range(checkpoint + BLOCK, checkpoint + 4 * MIB, BLOCK) if number(at + 6, 2) == 3)
    return segments + number(replicas + 104, 4) * BLOCK


def damage_index(admin, options):
    """Damages a copy of an attached volume. A clone finds the damage, so the volume's gateway does not repair it."""
    admin.fill("v", options)
    admin.levee("snapshot create v@s", "volume create clone --from v@s")
    # Two restarts write the index pages and drop them from memory.
    admin.levee(*["down node-2", "up --detach"] * 2, "volume attach v --node node-1")
    admin.sees_all_well()
    with disk_of(admin, "node-2") as disk:
        page = first_index_page(disk)
        disk[page : page + BLOCK] = b"\xff" * BLOCK

    def is_found():
        # A read may go to another copy.
        admin.check_data("clone", "v", node="node-2")
        return "v has damaged copies" in admin.attempt("doctor").stdout

    wait_until("the damage is reported", is_found)


def check_verify_repairs(admin, advice):
    admin.paste(admin.sees("v has damaged copies", advice), "volume verify")
    admin.sees_all_well()
    admin.levee("volume detach v", "volume verify v")
    admin.check_data("v", node="node-2")


def test_advice_damaged_copy(start):
    admin = start(3, size="1G")
    damage_index(admin, "")
    check_verify_repairs(admin, "does that now")


def test_advice_damaged_quorum(start):
    admin = start(2, size="1G")
    damage_index(admin, "--copies 2 --min-copies 1")
    check_verify_repairs(admin, "would have to be salvaged")


def damage_first_block(admin, volume, node):
    with disk_of(admin, node) as disk:
        at = disk.find((admin.directory / f"{volume}.raw").read_bytes()[:BLOCK])
        assert at > 0
        disk[at : at + BLOCK] = os.urandom(BLOCK)


def test_advice_dead_source(start):
    """One copy is behind, one has a bad block, and the third is dead."""
    admin = start(3, size="512M")
    admin.levee("down node-2 --kill")
    for name in "v", "kept":
        admin.fill(name)
        damage_first_block(admin, name, "node-1")
    # A gateway that is still open would need no takeover, and so no salvage.
    admin.levee("down node-3 --kill", "down node-1", "up --detach --nodes 4 node-1 node-2 node-4")
    admin.levee(f"disk fail {admin.disk('node-3')}")
    admin.sees("node-3 is down", "do not wipe it")
    admin.levee("volume attach v --node node-1")
    admin.sees(r"volume v is blocked.* on node-\d\n")
    admin.levee("volume detach v")
    admin.follow("volume v is blocked", "volume salvage")
    admin.sees(r"volume v: the data at 0\+4096")
    admin.sees("volume kept is blocked", "unless a dead disk can return")
    admin.levee("up --detach node-3")
    admin.sees_end_of("volume kept|volume v")
    for name in "v", "kept":
        admin.check_data(name)


def test_advice_retained_copies(start):
    """A dead disk has the last good copy of a block."""
    admin = start(2, "--repair-after=5", size="512M")
    admin.fill("v", "--copies 2")
    # Damage at the end of a log would look like a torn write.
    admin.fill("later", "--copies 2")
    admin.levee("up --detach --nodes 3")
    damage_first_block(admin, "v", "node-1")
    admin.levee("down node-2 --kill", f"disk fail {admin.disk('node-2')}")
    admin.sees("of node-2 may still have it")
    admin.follow("of node-2 is dead", "--force")
    admin.sees_end_of("may still have it")
    admin.sees("volume v: .* is unreadable in all copies")
    admin.check_data("later")


def test_advice_salvage(start):
    """Volumes of each kind lose two of three copies."""
    admin = start(3, "--repair-after=5")
    for name in "plain", "trashed", "parent", "lun":
        admin.fill(name)
    admin.levee("volume delete trashed", "volume allow lun iqn.2026-01.test:a")
    admin.levee("snapshot create parent@s", "volume create clone --from parent@s")
    admin.levee("snapshot delete parent@s", "volume delete parent --purge")
    admin.sees_end_of("is being|degraded")
    admin.levee("down node-2 node-3 --kill")
    condition = admin.sees("repair is held", "disk fail")
    for node in "node-2", "node-3":
        admin.paste(condition, "disk fail", edit=lambda text, node=node: text.replace(" ID", f" {admin.disk(node)}"))
    admin.sees_end_of("repair is held")
    admin.levee("up --detach --nodes 5 node-4 node-5")

    admin.follow("volume plain is blocked", "volume salvage")
    admin.follow("clones of this deleted volume", "volume salvage")
    condition = admin.sees("undelete it and run")
    admin.levee("volume undelete trashed")
    admin.paste(condition, "volume salvage")
    condition = admin.sees("stop its initiators")
    admin.paste(condition, "volume disallow")
    admin.paste(condition, "volume salvage")
    admin.sees_all_well()
    for name in "plain", "trashed", "lun":
        admin.check_data(name)
    admin.check_data("clone", "parent")


def test_advice_salvage_of_working_disk(start):
    """This advice is in the refusal of a salvage."""
    admin = start(3)
    admin.fill("v")
    admin.levee("down node-2 node-3 --kill", *(f"disk fail {admin.disk(node)}" for node in ("node-2", "node-3")))
    admin.sees("volume v is blocked", "volume salvage")
    # A salvage needs spare nodes. If they were up, a repair would replace the copies first.
    admin.levee("up --detach --nodes 5 node-4 node-5", "down node-4 node-5", "up --detach node-2")
    admin.sees_end_of("node-2 is down|has not reported")
    admin.paste(admin.attempt("volume salvage v").stderr, "disk undrain")
    admin.levee("up --detach node-4 node-5")
    admin.sees_end_of("volume v is blocked")
    admin.check_data("v")
