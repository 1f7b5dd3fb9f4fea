"""How the driver gets a block device on another host: by two labels of the volume for each node (decision 38).

The driver writes the request, and `levee-cinder-host` on that node the status. The host sets a status before it maps
the volume, and removes it after it has unmapped it. So a node with neither label has no device, and will get none.

The caller must not run two of these functions for one volume at the same time.
"""

from __future__ import annotations

import urllib.parse

from . import iscsi
from .api import Client, LeveeError, attempts
from .volumes import Volumes, labels, resource, users

# The node's name follows. A request is `rw` or `ro`; a status is one of the three below.
REQUEST = "cinder.request."
STATUS = "cinder.status."
WORKING, MAPPED, FAILED = "working", "mapped", "failed."


def node_of(api: Client, host: str, address: str | None = None) -> str:
    """The node that has the host's name, else its name without the domain, else its address."""
    nodes = {node["name"]: urllib.parse.urlsplit(node["admin_url"]).hostname for node in api.items("nodes")}
    by_name = [name for name in (host, host.partition(".")[0]) if name in nodes]
    found = by_name[:1] or [name for name in nodes if nodes[name] == address]
    if len(found) != 1:
        raise LeveeError("not-found", f"host '{host}' has no storage daemon of that name: check the option host in nova.conf")
    return found[0]


def connect(volumes: Volumes, name: str, node: str, mode: str) -> str:
    """Returns the path of the device once it exists. A second node becomes the target of a migration."""
    requested = labels(volumes.get(name)).get(REQUEST + node)
    if requested is None:
        # A device that was cut off must be gone before there can be a new one.
        _await_status(volumes, name, node, None)
        _prepare(volumes, name, node)
    elif requested != mode:
        raise LeveeError("conflict", f"volume '{name}' is attached to {node} in the mode {requested}: detach it first")
    try:
        volumes.label(name, {REQUEST + node: mode})
        _await_status(volumes, name, node, MAPPED)
    except LeveeError:
        if requested is None:
            disconnect(volumes, name, node, force=True)
        raise
    return f"/dev/levee/{volumes.full_name(name)}"


def disconnect(volumes: Volumes, name: str, node: str, force: bool) -> None:
    """Afterwards the node cannot write. A device that stays in use is an error, unless `force` or the node is down."""
    volume = volumes.api.find(resource(name))
    if not volume:
        return
    requested = labels(volume).get(REQUEST + node)
    had_device = STATUS + node in labels(volumes.label(name, {REQUEST + node: None}))
    try:
        _await_status(volumes, name, node, None, unless=lambda: _is_down(volumes.api, node))
    except LeveeError:
        if not force:
            volumes.label(name, {REQUEST + node: requested})
            raise
    volume = volumes.get(name)
    migration = volume.get("migration")
    if migration and node in users(volume):
        keep = "source" if node == migration["target"] else "target"
        volume = volumes.post(name, "end-migration", {"keep": keep, "migration": migration["id"]})
    # A target on this node may be serving other hosts.
    if node in users(volume) and not iscsi.is_served(volume):
        volumes.post(name, "detach", force=had_device)


def requested_nodes(volumes: Volumes, name: str) -> list[str]:
    """Nodes that have left the cluster do not count."""
    keys = labels(volumes.api.find(resource(name)) or {})
    return [node["name"] for node in volumes.api.items("nodes") if REQUEST + node["name"] in keys]


def disconnect_idle(volumes: Volumes, name: str) -> None:
    """Removes the devices that Cinder has no attachment for, and fails if one is open.

    One stays if Cinder crashes during a copy, or deletes two attachments of one host at the same time. So can an
    initiator. Those are removed unless one is logged in, in which case the cluster refuses the caller's operation.
    """
    if not iscsi.is_served(volumes.api.find(resource(name)) or {}):
        iscsi.disconnect_all(volumes, name)
    for node in requested_nodes(volumes, name):
        disconnect(volumes, name, node, force=False)


def disconnect_all(volumes: Volumes, name: str) -> None:
    iscsi.disconnect_all(volumes, name)
    for node in {*requested_nodes(volumes, name), *users(volumes.api.find(resource(name)) or {})}:
        disconnect(volumes, name, node, force=True)


def _prepare(volumes, name, node):
    volume = volumes.get(name)
    if iscsi.is_served(volume):
        raise LeveeError("conflict", f"volume '{name}' is served over iSCSI: detach it first")
    nodes = users(volume)
    if not nodes or node in nodes:
        return
    if REQUEST + nodes[0] not in labels(volume):
        raise LeveeError("conflict", f"volume '{name}' is attached to {nodes[0]}, but not by Cinder: detach it first")
    # A node that is restarting cannot become a target. A new leader finds that out only after a while.
    volumes.api.wait(f"{node} to be up", lambda: _is_up(volumes.api, node))
    volumes.post(name, "migrate", {"node": node})


def _is_up(api, name):
    return any(node["state"] == "up" for node in api.items("nodes") if node["name"] == name)


def _is_down(api, name):
    return all(node["state"] == "down" for node in api.items("nodes") if node["name"] == name)


def _await_status(volumes, name, node, wanted, unless=lambda: False):
    for _ in attempts(volumes.api.timeout):
        status = labels(volumes.get(name)).get(STATUS + node)
        if status == wanted or unless():
            return
    problem = f"{node} has not {'mapped' if wanted else 'unmapped'} volume '{name}' ({status or 'no status'})"
    raise LeveeError("timeout", f"{problem}: check that levee-cinder-host runs there, and read its log")
