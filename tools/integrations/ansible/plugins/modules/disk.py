#!/usr/bin/python

DOCUMENTATION = """
module: disk
short_description: Add, weight, drain and remove disks of Levee nodes
description: Adding and removing a disk need a token with the role admin. A disk that holds data is never formatted.
extends_documentation_fragment: [levee.storage.common]
options:
  node:
    description: The name of the node.
    type: str
    required: true
  path:
    description: The block device or file on the node's host, as C(levee disk list) shows it.
    type: str
    required: true
  state:
    description:
      - C(present) adds the disk if it is missing. C(in-service) also ends a drain, but does not revive a dead disk.
      - C(drained) waits until the disk is empty, and C(absent) then removes it.
      - Both fail while a replaced disk and its successor are listed with the same path.
      - If the daemon's configuration file names a removed disk, delete it there.
    type: str
    choices: [present, in-service, drained, absent]
    default: present
  format:
    description: Whether to format a new disk. It must be empty, and the daemon's C(allow-format) must cover it.
    type: bool
    default: false
  size:
    description: The size of the file to create, such as C(100G), if I(path) is not a device.
    type: bytes
  weight:
    description: The disk's share of data. 100 is in proportion to its size, and 0 is no new data.
    type: int
  reason:
    description: The reason for a new drain, which lists and events show.
    type: str
"""

EXAMPLES = """
- name: Add a new disk
  levee.storage.disk:
    node: host-1
    path: /dev/disk/by-id/nvme-eui.0025388b91b2c3d4
    format: true
"""

RETURN = """
disk:
  description: The disk as the API describes it, or null.
  returned: success
  type: dict
"""

from ..module_utils.api import Client, LeveeError, path
from ..module_utils.hardware import STATE, check_room, find_node, plan_wait_until_empty
from ..module_utils.plan import Plan, refuse, run

OPTIONS = {
    "node": dict(type="str", required=True),
    "path": dict(type="str", required=True),
    "state": STATE,
    "format": dict(type="bool", default=False),
    "size": dict(type="bytes"),
    "weight": dict(type="int"),
    "reason": dict(type="str"),
}


def find(client, params):
    node = find_node(client, params["node"])
    disks = [disk for disk in client.items("disks") if node and disk["node"] == node["id"]]
    disks = {disk["id"]: disk for disk in disks if disk["path"] == params["path"]}
    # A replaced disk is listed with the path of its successor until it is removed.
    if len(disks) > 1 and params["state"] in ("drained", "absent"):
        refuse(f"several disks have the path {params['path']}: the old one, disk {min(disks)}, must be removed")
    return disks[max(disks)] if disks else None


def ask_daemon(client, node, resource, body=None):
    """Storage daemons accept no tokens, so the meta servers of a secured cluster relay the request."""
    if client.request("GET", "session")["name"] == "anonymous":
        Client([node["admin_url"]], timeout=client.timeout).request("POST", resource, body)
    else:
        client.request("POST", f"nodes/{node['id']}/daemon/v1/{resource}", body)


def make_plan(client, params, disk):
    plan = Plan(client, {"state": disk["state"], "weight": disk["weight"]} if disk else {})
    node = find_node(client, params["node"])
    if disk:
        plan_update(plan, params, node, disk)
    elif params["state"] != "absent":
        plan_addition(plan, params, node)
    return plan


def plan_addition(plan, params, node):
    def add():
        ask_daemon(plan.client, node, "disks", {key: params[key] for key in ("path", "format", "size")})
        disk = plan.client.wait(f"the disk {params['path']} to be registered", lambda: find(plan.client, params))
        if params["weight"] is not None:
            plan.client.request("PATCH", path("disks", disk["id"]), {"weight": params["weight"]})

    if not node:
        refuse(f"there is no node '{params['node']}': start its storage daemon")
    if params["state"] == "drained":
        refuse(f"{params['node']} has no disk {params['path']}: use state=present to add it")
    plan.set(state="in-service", weight=params["weight"])
    plan.steps.append(add)


def plan_update(plan, params, node, disk):
    resource, state, is_dead = path("disks", disk["id"]), params["state"], disk["state"] == "dead"
    if plan.set(weight=params["weight"]):
        plan.request("PATCH", resource, {"weight": params["weight"]})
    if state == "in-service" and plan.set(state=state):
        if is_dead:
            refuse(f"disk {disk['id']} is dead, and this module does not revive disks: replace it")
        plan.request("POST", f"{resource}/state", {"state": state})
    if state in ("drained", "absent"):
        if not is_dead and plan.set(state="draining"):
            check_room(plan.client, [disk["id"]])
            plan.request("POST", f"{resource}/state", {"state": "draining", "reason": params["reason"]})
        plan_wait_until_empty(plan, [disk["id"]])
    if state == "absent":
        if node["state"] != "down":
            plan.steps.append(lambda: release(plan.client, node, resource))
        plan.delete(resource)


def release(client, node, resource):
    """A daemon that still has a removed disk would register it again."""
    try:
        ask_daemon(client, node, f"{resource}/remove")
    except LeveeError as error:
        if error.kind != "not-found":
            raise


if __name__ == "__main__":
    run("disk", OPTIONS, find, make_plan)
