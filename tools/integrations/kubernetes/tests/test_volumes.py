"""The controller's calls about volumes."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from plugin import Use, block, mounted, retried, until
from rules import KEY, MIB, Rules, clone, controller, create, driver, expand, levee, mapping, node, other_node, run
from rules import snapshot

MANY_NODES = mounted(mode="MULTI_NODE_MULTI_WRITER")


def listed(via=controller):
    return {entry.volume.volume_id: entry for entry in via.ListVolumes().entries}


def place(**segments):
    return {"segments": {KEY + key: value for key, value in segments.items()}}


class Create(Rules):
    def test_idempotent(self):
        """CreateVolume: “If a volume corresponding to the specified volume name already exists … the Plugin MUST
        reply 0 OK with the corresponding CreateVolumeResponse.”"""
        first = create("twice")
        controller.restart()
        self.assertEqual(create("twice"), first)
        self.assertEqual(create("twice", size=MIB), first)

    def test_concurrent(self):
        """CreateVolume: “multiple CreateVolume calls for the same name do not result in more than one piece of
        storage”"""
        before = set(listed())
        with ThreadPoolExecutor(8) as pool:
            ids = set(pool.map(lambda _: retried(create, name="at once").volume_id, range(8)))
        self.assertEqual((len(ids), set(listed()) - before), (1, ids))

    def test_incompatible(self):
        """CreateVolume Errors: “ALREADY_EXISTS … already exists but is incompatible with the specified
        capacity_range, volume_capabilities, parameters”"""
        name = create().volume_id
        self.fails("ALREADY_EXISTS", create, name, size=64 * MIB)
        self.fails("ALREADY_EXISTS", create, name, capacity_range={"limit_bytes": MIB})
        self.fails("ALREADY_EXISTS", create, name, parameters={"copies": "2"})
        self.fails("ALREADY_EXISTS", clone, create().volume_id, name=name)
        levee("volume", "create", "foreign", "--size=32M")
        self.fails("ALREADY_EXISTS", create, "foreign")

    def test_names(self):
        """CreateVolume: “Any Unicode string that conforms to the length limit is allowed except those containing
        the following banned characters”"""
        names = ["x" * 128, "x" * 127, "x" * 63, "a/../b", "a:b", "a@b", "-a", "{}", "é\t卷", create("?").volume_id]
        self.assertEqual(len({create(name).volume_id for name in [*names, "?"]}), len(names) + 1)
        for name in "x" * 129, "a\0", "a\x85":
            self.fails("INVALID_ARGUMENT", create, name)

    def test_sizes(self):
        """CreateVolume: “Volume MUST be at least this big. … Volume MUST not be bigger than this.”"""
        self.assertEqual(create(size=4097).capacity_bytes, 8192)
        self.assertEqual(create(capacity_range={"limit_bytes": MIB + 1}).capacity_bytes, MIB)
        self.assertEqual(create(capacity_range=None).capacity_bytes, 1 << 30)

    def test_impossible_sizes(self):
        """CreateVolume Errors: “OUT_OF_RANGE … Indicates that the capacity range is not allowed by the Plugin”"""
        for least, most in (4097, 4097), (2 * MIB, MIB), (0, 1), (2**63 - 1, 0):
            self.fails("OUT_OF_RANGE", create, capacity_range={"required_bytes": least, "limit_bytes": most})
        self.fails("INVALID_ARGUMENT", create, size=-1)

    def test_capabilities(self):
        """CreateVolume: “If ANY of the specified volume capabilities are not supported by the SP, the call MUST
        return the appropriate gRPC error code.”"""
        for wrong in MANY_NODES, block("MULTI_NODE_READER_ONLY"), mounted("ntfs"), {"block": {}}:
            self.fails("INVALID_ARGUMENT", create, volume_capabilities=[block(), wrong])
        self.fails("INVALID_ARGUMENT", create, parameters={"mode": "vhost-user"})

    def test_parameters(self):
        """CreateVolume: “The Plugin is responsible for parsing and validating these parameters.”"""
        levee("type", "create", "gold", "--iops=1000")
        given = dict(copies="2", minCopies="1", encrypt="true", type="gold") | {"csi.storage.k8s.io/pvc/name": "db"}
        shown = levee("volume", "show", create(parameters=given).volume_id)
        self.assertEqual((shown["copies"], shown["min_copies"], shown["qos"]["volume_type"]), (2, 1, "gold"))
        self.assertEqual(shown["labels"]["csi.claim"], "db")
        self.assertTrue(shown["encryption"])
        for wrong in {"copy": "2"}, {"copies": "0"}, {"copies": "9"}, {"minCopies": "4"}, {"encrypt": "yes"}:
            self.fails("INVALID_ARGUMENT", create, parameters=wrong)


class Change(Rules):
    def test_delete(self):
        """DeleteVolume: “This operation MUST be idempotent.”"""
        name = create().volume_id
        for _ in range(2):
            controller.DeleteVolume(volume_id=name)
        self.assertNotIn(name, listed())

    def test_delete_in_use(self):
        """DeleteVolume Errors: “FAILED_PRECONDITION … because it is in use by another resource or has snapshots”"""
        use = self.use()
        use.attach()
        for name in use.id, snapshot(create().volume_id).source_volume_id:
            self.fails("FAILED_PRECONDITION", controller.DeleteVolume, volume_id=name)
            self.assertIn(name, listed())

    def test_expand(self):
        """ControllerExpandVolume: “already larger than or equal to the target capacity of the expansion request, the
        plugin SHOULD reply 0 OK.”"""
        name = create().volume_id
        for size in 64 * MIB - 1, 64 * MIB, MIB:
            self.assertEqual(expand(name, size).capacity_bytes, 64 * MIB)
        self.fails("OUT_OF_RANGE", expand, name, 1 << 60)

    def test_publish(self):
        """ControllerPublishVolume: “has already been published at the node corresponding to the node_id … the Plugin
        MUST reply 0 OK.”"""
        use = self.use()
        use.attach()
        use.attach()
        self.assertEqual(listed()[use.id].status.published_node_ids, ["node-1"])

    def test_publish_elsewhere(self):
        """ControllerPublishVolume Errors: “the Plugin SHOULD specify the node_id of the node at which the volume is
        published”"""
        volume = create()
        self.use(volume).attach()
        self.assertIn("node-1", self.fails("FAILED_PRECONDITION", self.use(volume, on=other_node).attach))

    def test_unknown_node(self):
        """ControllerPublishVolume Errors: “a node corresponding to the specified node_id does not exist.”"""
        self.fails("NOT_FOUND", controller.ControllerPublishVolume, **self.use().how, node_id="absent")

    def test_unpublish(self):
        """ControllerUnpublishVolume: “If the value is set, the SP MUST unpublish the volume from the specified node.
        If the value is unset, the SP MUST unpublish the volume from all nodes”"""
        use = self.use()
        for named, left in ("node-2", ["node-1"]), ("node-1", []), ("", []):
            use.attach()
            controller.ControllerUnpublishVolume(volume_id=use.id, node_id=named)
            self.assertEqual(listed()[use.id].status.published_node_ids, left)


class Ask(Rules):
    def test_validate(self):
        """ValidateVolumeCapabilities: “SHALL return confirmed only if all the volume capabilities specified in the
        request are supported”"""
        name = create().volume_id
        for second, confirmed in (mounted(), 2), (MANY_NODES, 0):
            answer = controller.ValidateVolumeCapabilities(volume_id=name, volume_capabilities=[block(), second])
            self.assertEqual(len(answer.confirmed.volume_capabilities), confirmed)

    def test_pages(self):
        """ListVolumes: “If the actual number of entries is more than this number, the Plugin MUST set next_token”"""
        volumes = [create(f"0-{number}") for number in range(3)]
        first = controller.ListVolumes(max_entries=2)
        self.assertEqual([entry.volume for entry in first.entries], volumes[:2])
        controller.DeleteVolume(volume_id="0-1")
        rest = controller.ListVolumes(starting_token=first.next_token)
        self.assertEqual((list(rest.entries), rest.next_token), (list(listed().values())[1:], ""))

    def test_invalid_token(self):
        """ListVolumes Errors: “ABORTED … Indicates that starting_token is not valid.”"""
        for call in controller.ListVolumes, controller.ListSnapshots:
            self.fails("ABORTED", call, starting_token="invalid-token")
            self.fails("INVALID_ARGUMENT", call, max_entries=-1)

    def test_capacity(self):
        """GetCapacity: “the Plugin SHALL take those into consideration when calculating the available capacity”"""
        def free(**fields):
            return controller.GetCapacity(**fields).available_capacity

        here = node.NodeGetInfo().accessible_topology
        self.assertTrue(1 << 30 < free(accessible_topology=here, volume_capabilities=[mounted(mode=0)]) <= 4 << 30)
        self.assertGreater(free(parameters={"copies": "1"}), 2 * free())
        self.assertEqual(free(parameters={"copies": "4"}), 0)
        self.assertEqual(min(free(parameters={"class": name}) for name in ("ssd", "hdd")), 0)
        self.assertEqual(free(volume_capabilities=[MANY_NODES]), 0)
        self.assertEqual(free(accessible_topology=place(zone="absent")), 0)

    def test_reserved_capacity(self):
        """GetCapacity: “The available capacity, in bytes, of the storage that can be used to provision volumes.”"""
        self.use().begin()
        disk = levee("disk", "list")[0]
        self.assertLessEqual(controller.GetCapacity().available_capacity, disk["capacity"] - 64 * MIB)

    def test_quota(self):
        """GetCapacity: “The largest size that may be used in a CreateVolumeRequest.capacity_range.required_bytes”"""
        levee("project", "create", "acme", "--provisioned=96M")
        token = run("levee", "token", "create", "acme", "--role=operator", "--project=acme")
        tenant = driver("tenant", LEVEE_TOKEN=token)
        self.addCleanup(tenant.kill)
        largest = tenant.GetCapacity().maximum_volume_size.value
        self.fails("RESOURCE_EXHAUSTED", create, size=largest + 1, via=tenant)
        use = Use(tenant, tenant, create("own", size=largest, via=tenant), mounted()).begin()
        self.addCleanup(use.end)
        self.assertTrue(mapping("acme:own"))
        self.assertEqual(tenant.CreateSnapshot(name="now", source_volume_id="own").snapshot.snapshot_id, "own@now")
        self.assertEqual(tenant.CreateSnapshot(name="now", source_volume_id="own").snapshot.snapshot_id, "own@now")
        self.assertEqual((list(listed(tenant)), tenant.GetCapacity().available_capacity), (["own"], 0))


class Topology(Rules):
    @classmethod
    def setUpClass(cls):
        """Restarts node-2 with a zone and a rack."""
        pid = run("pgrep", "-f", "levee-stored .*/node-2").strip()
        command = Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1]
        levee("down", "--kill", "node-2")
        subprocess.run(["setsid", "-f", *command, "--zone=east", "--rack=r1"], stderr=subprocess.DEVNULL, check=True)
        until(lambda: "east" in str(other_node.NodeGetInfo()))

    def test_nodes(self):
        """NodeGetInfo: “Specifies where (regions, zones, racks, etc.) the node is accessible from.”"""
        plain, placed = (dict(one.NodeGetInfo().accessible_topology.segments) for one in (node, other_node))
        self.assertEqual(placed, place(storage="true", zone="east", rack="r1", node="node-2")["segments"])
        self.assertEqual(plain.keys(), placed.keys())

    def test_requisite(self):
        """CreateVolume: “the provisioned volume MUST be accessible from at least one of the requisite topologies.”"""
        [found] = create(accessibility_requirements={"requisite": [place(zone="east")]}).accessible_topology
        self.assertEqual(dict(found.segments), {KEY + "storage": "true"})
        self.fails("RESOURCE_EXHAUSTED", create, accessibility_requirements={"requisite": [place(zone="absent")]})

    def test_preferred(self):
        """CreateVolume: “An SP MUST attempt to make the provisioned volume available using the preferred topologies
        in order from first to last.”"""
        places = [place(node="absent"), place(node="node-2"), place(node="node-1")]
        for level, value in ("zone", "east"), ("rack", "r1"), ("node", "node-2"):
            how = dict(name=level, parameters={"pin": level})
            volume = create(**how, accessibility_requirements={"preferred": places, "requisite": places[::-1]})
            self.assertEqual(volume.accessible_topology[0].segments[KEY + level], value)
            self.fails("ALREADY_EXISTS", create, **how, accessibility_requirements={"requisite": places[2:]})
