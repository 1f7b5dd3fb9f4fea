"""Runs the driver as a pod would, and calls it over its socket. tests/e2e/integrations/csi-test provides the cluster."""

import os
import subprocess
import time
from pathlib import Path

import csi_pb2
import grpc

CLUSTER = Path(os.environ["CLUSTER_DIR"])
CGROUP = Path(os.environ["CGROUP"])
WORK = Path.cwd()
PATIENCE_S = 180
SERVICES = csi_pb2.DESCRIPTOR.services_by_name.values()
SERVICE_OF = {method.name: service.full_name for service in SERVICES for method in service.methods}


def until(condition):
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.1)


def mounted(fs_type="", mode="SINGLE_NODE_WRITER", flags=()):
    return {"mount": {"fs_type": fs_type, "mount_flags": flags}, "access_mode": {"mode": mode}}


def block(mode="SINGLE_NODE_WRITER"):
    return {"block": {}, "access_mode": {"mode": mode}}


class Plugin:
    """Each call of the specification is a method, whose keyword arguments are the fields of the request."""

    def __init__(self, name, command, env=os.environ):
        self.command, self.cgroup = command, CGROUP / f"pod-{name}"
        self.env = {**env, "CSI_ENDPOINT": f"unix:///run/{name}.sock"}
        self.start()

    def start(self):
        self.cgroup.mkdir(exist_ok=True)
        enter = ["sh", "-c", 'echo 0 >"$0/cgroup.procs" && exec "$@"', self.cgroup]
        with open(CLUSTER / "log/csi.log", "a") as log:
            self.process = subprocess.Popen(enter + self.command, env=self.env, stdout=subprocess.PIPE, stderr=log)
        with self.process.stdout as said:
            assert b"Serving CSI" in said.readline(), "the driver has not started"
        # The kubelet and the sidecars send this authority.
        options = [("grpc.default_authority", "localhost"), ("grpc.use_local_subchannel_pool", 1)]
        self.channel = grpc.insecure_channel(self.env["CSI_ENDPOINT"], options)

    def kill(self):
        """Kills all of its cgroup, as the end of a container does."""
        (self.cgroup / "cgroup.kill").write_text("1")
        self.process.wait()
        until(lambda: not (self.cgroup / "cgroup.procs").read_text())
        self.channel.close()

    def restart(self):
        self.kill()
        self.start()

    def __getattr__(self, name):
        if name not in SERVICE_OF:
            raise AttributeError(name)
        request, response = (getattr(csi_pb2, name + part) for part in ("Request", "Response"))

        def call(**fields):
            send = self.channel.unary_unary(f"/{SERVICE_OF[name]}/{name}", None, response.FromString)
            return send(request(**fields).SerializeToString(), timeout=PATIENCE_S)

        return call


def retried(call, **fields):
    """Repeats a call after the errors that an orchestrator takes as temporary."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return call(**fields)
        except grpc.RpcError as error:
            if error.code().name not in ("UNAVAILABLE", "ABORTED") or time.monotonic() > deadline:
                raise
            time.sleep(0.2)


class Use:
    """The calls with which an orchestrator takes a volume to a pod, and back."""

    def __init__(self, controller, node, volume, capability, pod=None):
        self.controller, self.node, self.id = controller, node, volume.volume_id
        self.node_id = node.NodeGetInfo().node_id
        self.how = dict(volume_id=self.id, volume_capability=capability, volume_context=volume.volume_context)
        # A space is escaped in the mount table.
        self.staging, self.path = WORK / "staged volumes" / self.id, WORK / "pods" / (pod or self.id)
        for directory in self.staging, self.path.parent:
            directory.mkdir(parents=True, exist_ok=True)

    def attach(self):
        self.controller.ControllerPublishVolume(**self.how, node_id=self.node_id)

    def stage(self, **changes):
        self.node.NodeStageVolume(**{**self.how, "staging_target_path": str(self.staging), **changes})

    def publish(self, path=None, **changes):
        paths = dict(staging_target_path=str(self.staging), target_path=str(path or self.path))
        self.node.NodePublishVolume(**{**self.how, **paths, **changes})

    def unpublish(self, path=None):
        self.node.NodeUnpublishVolume(volume_id=self.id, target_path=str(path or self.path))

    def unstage(self):
        self.node.NodeUnstageVolume(volume_id=self.id, staging_target_path=str(self.staging))

    def detach(self):
        self.controller.ControllerUnpublishVolume(volume_id=self.id, node_id=self.node_id)

    def begin(self):
        self.attach()
        self.stage()
        self.publish()
        return self

    def end(self):
        self.unpublish()
        self.unstage()
        self.detach()
