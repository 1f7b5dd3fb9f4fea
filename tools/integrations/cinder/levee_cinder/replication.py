"""Cinder's replication API 2.1 in terms of sites. Cinder's volume objects are read here, but Cinder is not imported."""

from __future__ import annotations

import logging
from typing import Any

from .api import LeveeError
from .sites import Site, Sites
from .switch import Switch

LOG = logging.getLogger(__name__)

GIB = 1 << 30
# Values of a volume's `replication_status`.
ENABLED, DISABLED, NOT_CAPABLE = "enabled", "disabled", "not-capable"
FAILED_OVER, FAILOVER_ERROR, ERROR = "failed-over", "failover-error", "error"

Update = dict[str, Any]


def _status(volume: Any) -> str | None:
    """Only the driver sets it, so older, temporary and half-created volumes have none."""
    return volume.replication_status if volume.obj_attr_is_set("replication_status") else None


def is_replicated(sites: Sites, volume: Any) -> bool:
    """The volume type does not say: after a retype by copy, the record of the original has the new type."""
    if _status(volume) is None:
        return bool(sites.second and sites.active.group(volume.name))
    return _status(volume) not in (DISABLED, NOT_CAPABLE)


def site_of(sites: Sites, volume: Any) -> Site:
    """A failover leaves the volumes that are not replicated at the first site."""
    return sites.first if _status(volume) in (DISABLED, NOT_CAPABLE) else sites.active


def start(sites: Sites, name: str, is_wanted: bool) -> Update:
    if not is_wanted:
        return {"replication_status": DISABLED}
    sites.start_replication(name)
    return {"replication_status": FAILED_OVER if sites.is_failed_over else ENABLED}


def start_adopted(sites: Sites, name: str, is_wanted: bool) -> Update:
    """Does not fail, because deleting the record of a failed adoption would now delete the data."""
    try:
        return start(sites, name, is_wanted)
    except LeveeError as error:
        LOG.error("Volume %s is not replicated: %s", name, error)
        return {"replication_status": ERROR}


def fail_over(sites: Sites, volumes: list[Any], backend_id: str | None, timeout: int) -> list[Update]:
    """Returns the updates of the volumes. After an error, the active site is unchanged."""
    target = sites.named(backend_id)
    in_use = {volume.name for volume in volumes if _is_in_use(volume)}
    failures = Switch(sites, target, timeout).run([volume.name for volume in volumes], in_use)
    groups, updates = target.groups(), []
    for volume in volumes:
        if _status(volume) is None and volume.name not in groups:
            update = _leave_behind(volume) if target is sites.second else {"replication_status": DISABLED}
        else:
            update = _finish(target, volume, failures.get(volume.name), has_group=volume.name in groups)
        updates.append({"volume_id": volume.id, "updates": update})
    sites.active = target
    return updates


def _is_in_use(volume: Any) -> bool:
    is_idle = volume.status in ("available", "reserved") or volume.status.startswith("error")
    return not is_idle or volume.attach_status == "attached"


def _leave_behind(volume: Any) -> Update:
    """Does what Cinder does for the status `disabled`. An error in the update would mean a failed failover."""
    volume.previous_status, volume.status = volume.status, "error"
    for snapshot in volume.snapshots:
        snapshot.status = "error"
        snapshot.save()
    return {"replication_status": NOT_CAPABLE}


def _finish(target: Site, volume: Any, failure: str | None, has_group: bool) -> Update:
    """Cinder sets `replication_status` where the update has none."""
    if not failure:
        try:
            # The recovery point of a forced promotion may be older than an extension.
            target.volumes.grow(volume.name, volume.size * GIB)
        except LeveeError as error:
            if error.kind == "unavailable":
                raise
            failure = str(error)
    if failure:
        LOG.error("Volume %s is not available at %s: %s", volume.name, target, failure)
        return {"status": "error", "replication_status": FAILOVER_ERROR}
    update: Update = {} if has_group else {"replication_status": DISABLED}
    if (volume.status, _status(volume)) == ("error", FAILOVER_ERROR):
        update["status"] = "in-use" if volume.attach_status == "attached" else "available"
    return update
