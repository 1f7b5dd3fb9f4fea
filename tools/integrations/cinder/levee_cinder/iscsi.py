"""Access to a volume over iSCSI. The driver only allows initiators; `levee target` attaches the volume at a login.

A volume is shared while it is multi-attached, or while a live migration gives it two initiators. Without initiators it
is not shared, so a retype or an unmanage has nothing to undo.

The caller must not run two of these functions for one volume at the same time.
"""

from __future__ import annotations

from typing import Any

from .api import LeveeError, path
from .volumes import Volumes, resource

LUN = 0


def initiators(volume: dict[str, Any]) -> list[str]:
    """The cluster stores their names in lower case."""
    return [initiator["name"] for initiator in volume.get("iscsi", {}).get("initiators", [])]


def is_served(volume: dict[str, Any]) -> bool:
    """Whether the volume's attachment belongs to a target."""
    return bool(volume.get("iscsi", {}).get("served"))


def connect(volumes: Volumes, name: str, initiator: str, multiattach: bool) -> dict[str, Any]:
    """Returns os-brick's connection properties. A known initiator keeps its secret, and so its sessions."""
    known = initiators(volumes.get(name))
    others = [other for other in known if other != initiator]
    if len(others) > 1 and not multiattach:
        problem = f"volume '{name}' is not multi-attach, and has the initiators {', '.join(others)}"
        raise LeveeError("conflict", f"{problem}: detach one first")
    try:
        if multiattach or others:
            _share(volumes, name, True)
        login = volumes.api.request("PUT", path("volumes", name, "initiators", initiator), {})
        if not login["portals"]:
            raise LeveeError("conflict", "the cluster has no iSCSI target: start levee-target on its nodes")
    except LeveeError:
        volume = volumes.get(name)
        if initiator in initiators(volume) and initiator not in known:
            disconnect(volumes, name, initiator, multiattach)
        else:
            _end_sharing(volumes, name, volume, multiattach)
        raise
    return _properties(login)


def disconnect(volumes: Volumes, name: str, initiator: str, multiattach: bool) -> None:
    """The target closes the initiator's sessions within seconds. Removing the last one fences it at once."""
    volume = volumes.api.request("DELETE", path("volumes", name, "initiators", initiator))
    _end_sharing(volumes, name, volume, multiattach)


def disconnect_all(volumes: Volumes, name: str) -> None:
    if "iscsi" in (volumes.api.find(resource(name)) or {}):
        volumes.api.request("DELETE", path("volumes", name, "initiators"))
        _share(volumes, name, False)


def _end_sharing(volumes: Volumes, name: str, volume: dict[str, Any], multiattach: bool) -> None:
    is_needed = len(initiators(volume)) >= (1 if multiattach else 2)
    if volume.get("iscsi", {}).get("shared") and not is_needed:
        _share(volumes, name, False)


def _share(volumes: Volumes, name: str, shared: bool) -> None:
    volumes.api.request("PUT", path("volumes", name, "sharing"), {"shared": shared})


def _properties(login: dict[str, Any]) -> dict[str, Any]:
    """Every connector gets all portals: without multipath, os-brick tries them in turn until one works."""
    target, portals = login["target"], login["portals"]
    return {
        "target_discovered": False,
        "target_iqn": target,
        "target_portal": portals[0],
        "target_lun": LUN,
        "target_iqns": [target] * len(portals),
        "target_portals": portals,
        "target_luns": [LUN] * len(portals),
        "auth_method": "CHAP",
        "auth_username": login["initiator"],
        "auth_password": login["secret"],
        "discard": True,
    }
