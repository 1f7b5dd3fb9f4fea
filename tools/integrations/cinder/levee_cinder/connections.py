"""Chooses between a local device and iSCSI for a host. Cinder's volume objects are read here, but not imported.

A volume has either devices or initiators, because a target cannot share it with a device. A connection is undone
according to the cluster's state, so the options may change while volumes are attached.

The caller must not run two methods for one volume at the same time.
"""

from __future__ import annotations

from typing import Any

from . import attachments, iscsi
from .api import LeveeError
from .volumes import Volumes, resource, users

# Values of the option `levee_iscsi`.
MULTIATTACH, FALLBACK, ALWAYS = "multiattach", "fallback", "always"
ISCSI_MODES = [
    (MULTIATTACH, "Only for multi-attach volumes."),
    (FALLBACK, "Also for hosts without a storage daemon."),
    (ALWAYS, "For all volumes and hosts."),
]

Connector = dict[str, Any]


class Connections:
    """`conf` is the driver's configuration."""

    def __init__(self, volumes: Volumes, conf: Any) -> None:
        self._volumes, self._conf = volumes, conf

    def initialize(self, volume: Any, connector: Connector) -> dict[str, Any]:
        if _is_multiattach(volume) or self._prefers_iscsi(volume.name, connector):
            return {"driver_volume_type": "iscsi", "data": self._connect_iscsi(volume, connector)}
        mode = "ro" if connector.get("mode") == "ro" else "rw"
        device = attachments.connect(self._volumes, volume.name, self._node(connector), mode)
        return {"driver_volume_type": "local", "data": {"device_path": device, "discard": True}}

    def terminate(self, volume: Any, connector: Connector | None, force: bool) -> None:
        """Without a connector, all hosts lose the volume."""
        if not connector:
            attachments.disconnect_all(self._volumes, volume.name)
            return
        # Cinder still lists the attachment that it is deleting.
        attached: list[Connector] = [one.connector for one in volume.volume_attachment if one.connector]
        # An admin's connector for a forced detach may name only the host.
        of_host = (_initiator(one) for one in attached if one.get("host") == connector.get("host"))
        initiator = _initiator(connector) or next(of_host, "")
        if initiator not in iscsi.initiators(self._volumes.api.find(resource(volume.name)) or {}):
            self._remove_device(volume.name, connector, [one.get("host") for one in attached], force)
        elif [_initiator(one) for one in attached].count(initiator) <= 1:
            iscsi.disconnect(self._volumes, volume.name, initiator, _is_multiattach(volume))

    def _prefers_iscsi(self, name: str, connector: Connector) -> bool:
        """An attached volume keeps its kind of connection if the host allows it, so that its instance can migrate."""
        if self._conf.levee_iscsi == MULTIATTACH:
            return False
        if iscsi.initiators(self._volumes.get(name)):
            return True
        if self._conf.levee_iscsi == ALWAYS and not attachments.requested_nodes(self._volumes, name):
            return True
        try:
            self._node(connector)
        except LeveeError as error:
            if error.kind != "not-found":
                raise
            return True
        return False

    def _connect_iscsi(self, volume: Any, connector: Connector) -> dict[str, Any]:
        initiator, found = _initiator(connector), self._volumes.get(volume.name)
        if not initiator:
            problem = f"host '{connector.get('host')}' needs iSCSI for volume '{volume.name}', but has no initiator"
            raise LeveeError("invalid", f"{problem}: install open-iscsi there")
        nodes = attachments.requested_nodes(self._volumes, volume.name) or users(found)
        if nodes and not iscsi.is_served(found):
            problem = f"volume '{volume.name}' is attached to {nodes[0]}, so it cannot be served over iSCSI"
            raise LeveeError("conflict", f"{problem}: detach it first")
        properties = iscsi.connect(self._volumes, volume.name, initiator, _is_multiattach(volume))
        return {**properties, "volume_id": volume.id}

    def _remove_device(self, name: str, connector: Connector, hosts: list[str | None], force: bool) -> None:
        # Two attachments on one host share the device, such as while Nova resizes an instance.
        if hosts.count(connector.get("host")) > 1:
            return
        try:
            node = self._node(connector)
        except LeveeError as error:
            # The host may have left the cluster. But a device that no other attachment explains could be its own.
            others = set(hosts) - {connector.get("host")}
            if error.kind != "not-found" or len(attachments.requested_nodes(self._volumes, name)) > len(others):
                raise
        else:
            attachments.disconnect(self._volumes, name, node, force)

    def _node(self, connector: Connector) -> str:
        host = connector.get("host") or ""
        return attachments.node_of(self._volumes.api, self._conf.levee_hosts.get(host, host), connector.get("ip"))


def _is_multiattach(volume: Any) -> bool:
    return bool(volume.obj_attr_is_set("multiattach") and volume.multiattach)


def _initiator(connector: Connector) -> str:
    """Empty if the host has none."""
    return str(connector.get("initiator") or "").lower()
