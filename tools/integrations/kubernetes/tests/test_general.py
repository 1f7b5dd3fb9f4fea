"""The identity service, and the rules for all calls."""

import subprocess

import grpc
from plugin import CLUSTER, WORK, block
from rules import Rules, controller, create, driver, levee, node, run

VALID = dict(
    name="name", volume_id="absent", source_volume_id="absent", source_volume_ids=["absent"], node_id="node-1",
    snapshot_id="absent@absent", group_snapshot_id="absent", capacity_range={"required_bytes": 4096},
    volume_capability=block(), volume_capabilities=[block()], volume_path=str(WORK),
    staging_target_path=str(WORK / "staging"), target_path=str(WORK / "target"),
    mutable_parameters={"iops": "100"},
)
REQUIRED = dict(
    CreateVolume="name volume_capabilities",
    DeleteVolume="volume_id",
    ValidateVolumeCapabilities="volume_id volume_capabilities",
    ControllerPublishVolume="volume_id node_id volume_capability",
    ControllerUnpublishVolume="volume_id",
    ControllerExpandVolume="volume_id capacity_range",
    CreateSnapshot="source_volume_id name",
    ControllerModifyVolume="volume_id mutable_parameters",
    DeleteSnapshot="snapshot_id",
    GetSnapshot="snapshot_id",
    CreateVolumeGroupSnapshot="name source_volume_ids",
    GetVolumeGroupSnapshot="group_snapshot_id",
    DeleteVolumeGroupSnapshot="group_snapshot_id",
    NodeStageVolume="volume_id staging_target_path volume_capability",
    NodeUnstageVolume="volume_id staging_target_path",
    NodePublishVolume="volume_id target_path volume_capability",
    NodeUnpublishVolume="volume_id target_path",
    NodeGetVolumeStats="volume_id volume_path",
    NodeExpandVolume="volume_id volume_path",
)
UNKNOWN_IDS = "absent", "../nodes/1", "a?purge=true", "a@b", "é" * 5000


def call(method, **changes):
    fields = {field: VALID[field] for field in REQUIRED[method].split()}
    return getattr(node if method.startswith("Node") else controller, method)(**{**fields, **changes})


class Identity(Rules):
    def test_name(self):
        """GetPluginInfo: “It MUST be 63 characters or less, beginning and ending with an alphanumeric character”"""
        info = node.GetPluginInfo()
        self.assertRegex(info.name, r"^[a-z0-9][a-z0-9.-]{0,61}[a-z0-9]$")
        self.assertIn(info.vendor_version, run("levee", "--version").split())

    def test_capabilities(self):
        """GetPluginCapabilities: “All instances of the same version … SHALL return the same set of capabilities”"""
        self.assertEqual(node.GetPluginCapabilities(), controller.GetPluginCapabilities())
        self.assertEqual(len(node.GetPluginCapabilities().capabilities), 4)

    def test_capabilities_of_services(self):
        """Connectivity: “Support for OPTIONAL RPCs is reported by the ControllerGetCapabilities and
        NodeGetCapabilities RPC calls.”"""
        self.assertIn("CLONE_VOLUME", str(controller.ControllerGetCapabilities()))
        self.assertIn("VOLUME_GROUP_SNAPSHOT", str(controller.GroupControllerGetCapabilities()))
        self.assertIn("STAGE_UNSTAGE_VOLUME", str(node.NodeGetCapabilities()))

    def test_probe(self):
        """Probe: “A successful response is returned with a readiness value of true.”"""
        self.assertTrue(node.Probe().ready.value)

    def test_wrong_configuration(self):
        """Available Services: “Misconfigured plugin software SHOULD fail-fast with an OS-appropriate error code.”"""
        for options in "tcp://:1", "/run/node-1.sock", "/run/a.sock --node=absent", "/run/a.sock --map-cgroup=/run/a":
            done = subprocess.run(["levee", "csi", "--endpoint", *options.split()], capture_output=True, timeout=60)
            self.assertIn(done.returncode, (1, 2), options)


class Errors(Rules):
    def test_missing_fields(self):
        """Error Scheme: “INVALID_ARGUMENT … Indicates that a required field is missing from the request.”"""
        for method, fields in REQUIRED.items():
            for field in fields.split():
                with self.subTest(method=method, field=field):
                    self.fails("INVALID_ARGUMENT", call, method, **{field: None})

    def test_relative_path(self):
        """NodeStageVolume: “It MUST be an absolute path in the root filesystem of the process serving this request”"""
        self.fails("INVALID_ARGUMENT", call, "NodeStageVolume", staging_target_path="staging")

    def test_unknown_volume(self):
        """ControllerPublishVolume Errors: “NOT_FOUND … Indicates that a volume corresponding to the specified
        volume_id does not exist.” The other calls have the same sentence."""
        for unknown in UNKNOWN_IDS:
            for method in ("ControllerPublishVolume", "ControllerExpandVolume", "ValidateVolumeCapabilities",
                           "ControllerModifyVolume", "NodeStageVolume", "NodeGetVolumeStats", "NodeExpandVolume"):
                self.fails("NOT_FOUND", call, method, volume_id=unknown)
            self.fails("NOT_FOUND", call, "NodePublishVolume", volume_id=unknown, staging_target_path=str(WORK))
            self.fails("NOT_FOUND", call, "CreateSnapshot", source_volume_id=unknown)

    def test_nothing_to_undo(self):
        """DeleteVolume: “If a volume corresponding to the specified volume_id does not exist … the Plugin MUST reply
        0 OK.” The other calls that undo something say the like."""
        for method, fields in REQUIRED.items():
            if "Delete" in method or "Un" in method:
                for unknown in UNKNOWN_IDS:
                    call(method, **{fields.split()[0]: unknown})

    def test_disabled_service(self):
        """Error Scheme: “UNIMPLEMENTED … disabled in the Plugin's current mode of operation.”"""
        for disabled in node.ListVolumes, controller.NodeGetInfo:
            self.assertRaisesRegex(grpc.RpcError, "UNIMPLEMENTED", disabled)

    def test_permission(self):
        """Error Scheme: “PERMISSION_DENIED … that identity does not have permission to invoke the RPC.”"""
        token = WORK / "token"
        token.write_text(run("levee", "token", "create", "viewer", "--role=viewer"))
        viewer = driver("viewer", LEVEE_TOKEN_FILE=str(token))
        self.fails("PERMISSION_DENIED", create, via=viewer)
        levee("token", "revoke", "viewer")
        token.write_text((CLUSTER / "admin.token").read_text())
        create(via=viewer)
        viewer.process.terminate()
        self.assertEqual(viewer.process.wait(60), 0)
