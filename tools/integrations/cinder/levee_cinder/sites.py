"""The one or two clusters of a back end, and the replication groups between them.

Each replicated volume has its own group, with the volume's name. Cinder records which site is active.
"""

from __future__ import annotations

import copy
import functools
from typing import Any

from . import attachments
from .api import LeveeError, path
from .volumes import INTERNAL, Volumes, is_standby, labels, resource, users

# Cinder's name for the first site.
DEFAULT = "default"
GROUPS = "replication-groups"
REQUIRED_KEYS = ("backend_id", "urls", "replicators")
DEVICE_KEYS = (*REQUIRED_KEYS, "token_file", "ca_file")

Group = dict[str, Any]


class Site:
    """A cluster. It counts as lost if it does not respond for `lost_after` seconds."""

    def __init__(self, name: str, volumes: Volumes, replicators: list[str], lost_after: int) -> None:
        self.name, self.volumes, self.api, self.replicators = name, volumes, volumes.api, replicators
        self.probe = copy.copy(self.api)
        self.probe.timeout = lost_after

    def __str__(self) -> str:
        return f"site '{self.name}'"

    def is_lost(self) -> bool:
        """The request needs a quorum. A refusal, such as of an expired token, is an error and not a loss."""
        try:
            self.probe.request("GET", GROUPS, project=None, limit=1)
        except LeveeError as error:
            if error.kind != "unavailable":
                raise
            return True
        return False

    @functools.cached_property
    def may_limit(self) -> bool:
        return bool(self.api.request("GET", "session", project=None)["role"] == "admin")

    def check(self) -> None:
        session = self.api.request("GET", "session", project=None)
        if session.get("project") or session["role"] == "viewer":
            option = "levee_token_file" if self.name == DEFAULT else "the token_file of replication_device"
            raise LeveeError("forbidden", f"{option} needs an operator's or admin's token without a project")
        self.api.request("GET", path("projects", self.api.project))

    def groups(self) -> dict[str, Group]:
        return {group["name"]: group for group in self.api.items(GROUPS, project=None)}

    def group(self, name: str) -> Group | None:
        found: Group | None = self.api.find(path(GROUPS, name), project=None)
        return found

    def act(self, name: str, action: str, body: dict[str, Any] | None = None) -> None:
        self.api.request("POST", path(GROUPS, name, action), body, project=None)

    def delete_group(self, name: str) -> None:
        self.api.find(path(GROUPS, name), "DELETE", project=None)

    def remove_copied_labels(self, name: str) -> None:
        """A standby has the primary's labels, but the devices that they describe are at the other site."""
        volume = self.api.find(resource(name))
        if volume and is_standby(volume):
            copied = [key for key in labels(volume) if key.startswith((attachments.REQUEST, attachments.STATUS))]
            if copied:
                self.volumes.label(name, dict.fromkeys(copied))

    def check_deletable(self, name: str) -> None:
        """Removes idle devices, and fails as a deletion would after the end of replication."""
        volume = self.api.find(resource(name))
        if not volume:
            return
        if not is_standby(volume):
            attachments.disconnect_idle(self.volumes, name)
            if users(self.volumes.get(name)):
                raise LeveeError("conflict", f"volume '{name}' is attached at {self}: detach it first")
        if volume.get("protected"):
            raise LeveeError("conflict", f"volume '{name}' is protected at {self}")
        for snapshot in self.api.items("snapshots", volume=name):
            if snapshot["state"] != "deleting" and (snapshot.get("protected") or INTERNAL not in labels(snapshot)):
                raise LeveeError("conflict", f"volume '{name}' has the snapshot '{snapshot['name']}' at {self}")


class Sites:
    """`conf` is the driver's configuration. `second` is None without a `replication_device`."""

    def __init__(self, conf: Any, active_backend_id: str | None) -> None:
        def site(name: str, urls: list[str], token_file: str | None, ca_file: str | None, peers: list[str]) -> Site:
            volumes = Volumes(urls, token_file, ca_file, conf.levee_project, conf.levee_timeout)
            return Site(name, volumes, peers, conf.levee_lost_after)

        self._interval_seconds = conf.levee_replication_interval
        self.first = site(DEFAULT, conf.levee_urls, conf.levee_token_file, conf.levee_ca_file, conf.levee_replicators)
        self.second: Site | None = None
        if devices := conf.safe_get("replication_device"):
            device = _checked_device(devices)
            if not conf.levee_replicators:
                raise LeveeError("invalid", "replication_device needs levee_replicators for the first site")
            urls, replicators = device["urls"].split(";"), device["replicators"].split(";")
            self.second = site(device["backend_id"], urls, device.get("token_file"), device.get("ca_file"), replicators)
        self.active = self.named(active_backend_id or DEFAULT)

    @property
    def is_failed_over(self) -> bool:
        return self.active is not self.first

    def named(self, backend_id: str | None) -> Site:
        """None means the second site."""
        if backend_id == DEFAULT:
            return self.first
        if self.second and backend_id in (None, "", self.second.name):
            return self.second
        raise LeveeError("invalid", f"no replication_device has the backend_id '{backend_id or ''}'")

    def other(self, site: Site) -> Site | None:
        return self.second if site is self.first else self.first

    def check_allowed(self, is_replicated: bool) -> None:
        """Refuses a volume type that the back end cannot provide now."""
        if is_replicated and not self.second:
            raise LeveeError("invalid", "replication_enabled needs a replication_device in the back end's options")
        if not is_replicated and self.is_failed_over:
            raise LeveeError("invalid", "a failback would leave the volume behind: use a type with replication_enabled")

    def start_replication(self, name: str) -> None:
        """Returns before the first copy is complete."""
        other = self.other(self.active)
        if other and not self.active.group(name):
            request = {"name": name, "volumes": [self.active.volumes.full_name(name)], "peers": other.replicators}
            settings = {"interval_seconds": self._interval_seconds}
            self.active.api.request("POST", GROUPS, {**request, "settings": settings}, project=None)

    def end_replication(self, name: str) -> None:
        """Moves the other site's copy to its trash. After a conflict, the volume is still replicated."""
        group, other = self.active.group(name), self.other(self.active)
        if group and group["role"] != "primary":
            raise LeveeError("conflict", f"volume '{name}' is {group['role']} at {self.active}: repeat the failover")
        if other:
            if other.is_lost():
                raise LeveeError("conflict", f"{other} has a copy of volume '{name}', and does not respond")
            other.check_deletable(name)
        # In the opposite order, a new group's replicator would create the standby again.
        self.active.delete_group(name)
        if other:
            other.remove_copied_labels(name)
            other.delete_group(name)
            other.volumes.delete(name, purge=False)

    def delete_snapshot(self, volume: str, snapshot: str) -> None:
        """A snapshot of a replicated volume exists only at the site that was active when it was taken."""
        site, other = self.active, self.other(self.active)
        if other and not site.api.find(resource(volume, snapshot)):
            if other.is_lost():
                raise LeveeError("conflict", f"snapshot '{snapshot}' is at {other}, which does not respond")
            site = other
        site.volumes.delete_snapshot(volume, snapshot)


def _checked_device(devices: list[dict[str, str]]) -> dict[str, str]:
    if len(devices) > 1:
        raise LeveeError("invalid", "a back end can have only one replication_device")
    device = devices[0]
    for key in device:
        if key not in DEVICE_KEYS:
            raise LeveeError("invalid", f"replication_device has no key '{key}': use {', '.join(DEVICE_KEYS)}")
    for key in REQUIRED_KEYS:
        if not device.get(key):
            raise LeveeError("invalid", f"replication_device needs the key '{key}'")
    if device["backend_id"] == DEFAULT:
        raise LeveeError("invalid", f"the backend_id '{DEFAULT}' means the first site: choose another one")
    return device
