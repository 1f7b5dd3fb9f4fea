"""Snapshots, their groups, and clones."""

import itertools
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from plugin import block, mounted, retried, until
from rules import MIB, NAMES, Rules, clone, controller, create, levee, read, snapshot, write


def listed(**fields):
    return [entry.snapshot for entry in controller.ListSnapshots(**fields).entries]


def group_of(volume_ids, name=None):
    """A group fails if a gateway is slow."""
    fields = dict(name=name or next(NAMES), source_volume_ids=volume_ids)
    return retried(controller.CreateVolumeGroupSnapshot, **fields).group_snapshot


class Snapshots(Rules):
    def setUp(self):
        super().setUp()
        self.source = create().volume_id

    def test_idempotent(self):
        """CreateSnapshot: “If a snapshot corresponding to the specified snapshot name is successfully cut and ready
        to use … the Plugin MUST reply 0 OK”"""
        taken = snapshot(self.source, "twice")
        self.assertEqual(snapshot(self.source, "twice"), taken)
        self.assertEqual((taken.ready_to_use, taken.size_bytes, taken.source_volume_id), (True, 32 * MIB, self.source))
        self.assertAlmostEqual(taken.creation_time.seconds, time.time(), delta=600)

    def test_incompatible(self):
        """CreateSnapshot Errors: “already exists but is incompatible with the specified volume_id.”"""
        snapshot(self.source, "taken")
        self.fails("ALREADY_EXISTS", snapshot, create().volume_id, "taken")

    def test_long_names(self):
        """CreateSnapshot: “Any Unicode string that conforms to the length limit is allowed”"""
        for name in "s" * 63, "s" * 128:
            self.assertLessEqual(len(snapshot(create(name).volume_id, name).snapshot_id), 128)

    def test_delete(self):
        """DeleteSnapshot: “This operation MUST be idempotent.” A clone keeps neither it, its name nor its volume."""
        for _ in range(2):
            taken = snapshot(self.source, "reused").snapshot_id
            child = clone(taken)
            controller.DeleteSnapshot(snapshot_id=taken)
            controller.DeleteSnapshot(snapshot_id=taken)
            self.assertEqual(listed(source_volume_id=self.source), [])
            self.fails("NOT_FOUND", clone, taken)
        controller.DeleteVolume(volume_id=self.source)
        self.assertEqual(clone(taken, name=child.volume_id), child)

    def test_list(self):
        """ListSnapshots: “all snapshots on the storage system within the given parameters regardless of how they
        were created.”"""
        levee("snapshot", "create", f"{self.source}@by-hand")
        [taken] = listed(source_volume_id=self.source)
        self.assertIn(taken, listed())
        self.assertEqual(listed(snapshot_id=taken.snapshot_id), [taken])
        for unknown in "absent", "a@b", "?":
            self.assertEqual(listed(snapshot_id=unknown) + listed(source_volume_id=unknown), [])
            self.assertEqual(listed(snapshot_id=taken.snapshot_id, source_volume_id=unknown), [])

    def test_pages(self):
        """ListSnapshots: “the Plugin MUST NOT return more entries than this number in the response.”"""
        for _ in range(2):
            snapshot(self.source)
        first = controller.ListSnapshots(max_entries=1)
        [entry] = first.entries
        self.assertEqual([entry.snapshot, *listed(starting_token=first.next_token)], listed())

    def test_unknown_source(self):
        """CreateVolume Errors: “NOT_FOUND … Indicates that the specified source does not exist.”"""
        for unknown in "absent", "absent@absent", f"{self.source}@absent", "?", "?@":
            self.fails("NOT_FOUND", clone, unknown)

    def test_smaller_clone(self):
        """CreateVolume Errors: “OUT_OF_RANGE … when trying to create a volume smaller than the source snapshot”"""
        for source in snapshot(self.source).snapshot_id, self.source:
            self.fails("OUT_OF_RANGE", clone, source, capacity_range={"limit_bytes": MIB})
        self.assertEqual(levee("volume", "show", self.source)["snapshots"], 1)

    def test_clone_of_volume(self):
        """CreateVolume: “Plugins reporting CLONE_VOLUME capability MUST support creating a volume from another
        volume.” No snapshot is left to keep the source from being deleted."""
        for _ in range(2):
            child = clone(self.source, name="child")
            self.assertEqual(child.content_source.volume.volume_id, self.source)
            self.assertEqual(clone(self.source, name="child"), child)
            controller.DeleteVolume(volume_id="child")
        controller.DeleteVolume(volume_id=self.source)

    def test_larger_clones(self):
        """CreateVolume: “has both the requested (larger) size and contains data from the snapshot (or original
        volume).”"""
        use = self.use().begin()
        write(use.path / "file", b"before")
        taken = snapshot(use.id).snapshot_id
        write(use.path / "file", b"after")
        for source, data in (taken, b"before"), (use.id, b"after"):
            path = self.use(clone(source, size=96 * MIB), mounted()).begin().path
            self.assertEqual((path / "file").read_bytes(), data)
            self.assertGreater(shutil.disk_usage(path).total, 64 * MIB)


class Groups(Rules):
    def take(self):
        self.sources = [create().volume_id for _ in range(2)]
        group = group_of(self.sources)
        self.members = [member.snapshot_id for member in group.snapshots]
        self.ids = dict(group_snapshot_id=group.group_snapshot_id, snapshot_ids=self.members)
        return group

    def test_idempotent(self):
        """CreateVolumeGroupSnapshot: “the group snapshot MUST only be created once.”"""
        group = self.take()
        self.assertTrue(group.ready_to_use)
        self.assertEqual([member.group_snapshot_id for member in group.snapshots], [group.group_snapshot_id] * 2)
        self.assertEqual(group_of(self.sources[::-1], group.group_snapshot_id), group)
        self.assertEqual(controller.GetVolumeGroupSnapshot(**self.ids).group_snapshot, group)
        self.fails("ALREADY_EXISTS", group_of, self.sources[:1], group.group_snapshot_id)

    def test_all_or_none(self):
        """CreateVolumeGroupSnapshot: “SP SHOULD also do clean up and make sure no snapshots are leaked.”"""
        source = create().volume_id
        self.fails("NOT_FOUND", group_of, [source, "unknown"])
        self.assertEqual(listed(source_volume_id=source), [])

    def test_mismatch(self):
        """DeleteVolumeGroupSnapshot: “it SHOULD check this field and report an error if it has the ability to detect
        a mismatch.”"""
        self.take()
        for call in controller.GetVolumeGroupSnapshot, controller.DeleteVolumeGroupSnapshot:
            for wrong in [], self.members[:1], [*self.members, "a@b"]:
                self.fails("INVALID_ARGUMENT", call, **self.ids | {"snapshot_ids": wrong})
        self.fails("INVALID_ARGUMENT", controller.DeleteSnapshot, snapshot_id=self.members[0])

    def test_delete(self):
        """DeleteVolumeGroupSnapshot: “will delete a volume group snapshot as well as all individual snapshots”"""
        self.take()
        # As an interrupted call would leave it.
        levee("snapshot", "delete", self.members[0])
        for _ in range(2):
            controller.DeleteVolumeGroupSnapshot(**self.ids)
        self.assertEqual(listed(snapshot_id=self.members[1]), [])
        self.fails("NOT_FOUND", controller.GetVolumeGroupSnapshot, **self.ids)

    def test_write_order(self):
        """CreateVolumeGroupSnapshot: “This group snapshot MUST give a write-order consistency guarantee”"""
        uses, stop = [self.use(create(name), block()).begin() for name in ("first", "second")], threading.Event()

        def count():
            for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
                for use in uses:
                    write(use.path, b"%8d" % number)

        with ThreadPoolExecutor() as pool:
            counting = pool.submit(count)
            try:
                until(lambda: read(uses[0].path, 8) > b"%8d" % 1)
                group = group_of(["first", "second"])
            finally:
                stop.set()
            counting.result()
        clones = [self.use(clone(member.snapshot_id), block()).begin() for member in group.snapshots]
        first, second = (int(read(use.path, 8)) for use in clones)
        self.assertIn(first - second, (0, 1))
