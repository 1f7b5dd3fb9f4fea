"""The volumes and snapshots of one project, by name. Nothing here knows Cinder's objects."""

from __future__ import annotations

import contextlib
import uuid
from typing import Any

from .api import Client, LeveeError, attempts, path, read_token

# Labels: Cinder has a record of it; a snapshot that is deleted with its volume; the ancestors of a clone.
MANAGED = "cinder.managed"
INTERNAL = "cinder.internal"
DEPTH = "cinder.depth"
# The cluster allows 16 ancestors. The rest is for temporary clones, and for the unknown ancestors of adopted volumes.
MAX_DEPTH = 12
FLATTEN_SECONDS = 24 * 3600
SHARED_SNAPSHOT = "image-cache"


def labels(thing: dict[str, Any]) -> dict[str, str]:
    return thing.get("labels", {})


def is_standby(volume: dict[str, Any]) -> bool:
    return (volume.get("replication") or {}).get("role") == "standby"


def users(volume: dict[str, Any]) -> list[str]:
    """The nodes that the volume is attached to: two during a migration."""
    migration, attachment = volume.get("migration"), volume.get("attachment")
    if migration:
        return [migration["source"], migration["target"]]
    return [attachment["node_name"]] if attachment and not attachment.get("repair") else []


def resource(volume: str, snapshot: str | None = None) -> str:
    return path("volumes", volume) if snapshot is None else path("volumes", volume, "snapshots", snapshot)


class Volumes:
    def __init__(
        self, urls: list[str], token_file: str | None, ca_file: str | None, project: str, timeout: int
    ) -> None:
        token = None
        if token_file:
            try:
                token = read_token(token_file)
            except OSError as error:
                raise LeveeError("invalid", f"cannot read the token in {token_file}: {error.strerror}") from None
        self.api = Client(urls, token, ca_file, project, timeout)

    def full_name(self, name: str) -> str:
        return name if self.api.project == "default" else f"{self.api.project}:{name}"

    def get(self, volume: str, snapshot: str | None = None) -> Any:
        return self.api.request("GET", resource(volume, snapshot))

    def label(self, volume: str, changes: dict[str, str | None], snapshot: str | None = None) -> Any:
        """None removes a label. Returns the state right after the change."""
        return self.api.request("PATCH", resource(volume, snapshot), {"labels": changes})

    def post(self, volume, action, body=None, **query):
        return self.api.request("POST", path("volumes", volume, action), body, **query)

    def grow(self, name: str, size: int) -> None:
        if self.get(name)["size"] < size:
            self.post(name, "resize", {"size": size})

    def flatten(self, name):
        """Waits for the end, because the volume can have no snapshots before."""
        self.post(name, "flatten")
        if all(self.get(name).get("parent") for _ in attempts(FLATTEN_SECONDS)):
            raise LeveeError("timeout", f"volume '{name}' is still being flattened: try again later")
        self.label(name, {DEPTH: None})

    def delete(self, name: str, purge: bool) -> None:
        if self.api.find(resource(name)):
            for snapshot in self.api.items("snapshots", volume=name, label=INTERNAL):
                if snapshot["state"] != "deleting":
                    self.delete_snapshot(name, snapshot["name"])
            self.api.find(resource(name), "DELETE", purge=purge)

    def delete_snapshot(self, volume: str, snapshot: str) -> None:
        self.api.find(resource(volume, snapshot), "DELETE")

    def take_snapshots(self, names, label):
        """Takes snapshots at one point in time, unless they exist. `names` has that of each volume's snapshot."""
        wanted = [{"volume": volume, "snapshot": snapshot} for volume, snapshot in names.items()]
        reason = "they are still pending, because too few copies are reachable"
        for _ in attempts(self.api.timeout):
            found = [self.api.find(resource(*name)) for name in names.items()]
            if all(snapshot and snapshot["state"] == "done" for snapshot in found):
                return
            try:
                if not all(found):
                    self.api.request("POST", "snapshots", {"snapshots": wanted, "labels": {label: "true"}})
            except LeveeError as error:
                # The cluster drops a whole group if one of its gateways restarts.
                if error.kind not in ("conflict", "exists"):
                    raise
                reason = error
        raise LeveeError("timeout", f"cannot take snapshots of {', '.join(names)}: {reason}")

    @contextlib.contextmanager
    def temporary_snapshots(self, volumes):
        """Yields their common name. The cluster keeps them as long as their clones need them."""
        name = f"clone-{uuid.uuid4()}"
        try:
            self.take_snapshots(dict.fromkeys(volumes, name), INTERNAL)
            yield name
        finally:
            for volume in volumes:
                self.delete_snapshot(volume, name)
