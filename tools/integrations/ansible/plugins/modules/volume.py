#!/usr/bin/python

DOCUMENTATION = """
module: volume
short_description: Create, clone, grow, attach and delete Levee volumes
description: Settings that a task does not name are left as they are. A volume is never shrunk or replaced.
extends_documentation_fragment: [levee.storage.common, levee.storage.common.owned]
options:
  name:
    description: The name of the volume.
    type: str
    required: true
  state:
    description:
      - C(attached) and C(detached) include C(present). A volume that a guest uses is not detached.
      - C(absent) moves the volume to the trash. It must be detached, and have no snapshots.
    type: str
    choices: [present, attached, detached, absent]
    default: present
  node:
    description: The node to attach it to. Required with I(state=attached).
    type: str
  size:
    description: The size, such as C(10G), a multiple of 4 KiB. Required for a new volume that is not a clone.
    type: bytes
  source:
    description: An image, or C(VOLUME@NAME) of a snapshot, to clone if the volume does not exist.
    type: str
  copies:
    description: Copies of every block. After a change, they are added or removed in the background.
    type: int
  min_copies:
    description: Copies that must be durable before a write is acknowledged.
    type: int
  encrypt:
    description: Whether the volume must be encrypted. It cannot be encrypted later.
    type: bool
    default: false
  volume_type:
    description: The volume type, which sets I/O limits.
    type: str
  purge:
    description: With I(state=absent), skip the trash.
    type: bool
    default: false
"""

EXAMPLES = """
- name: Clone an image, and serve it on a host
  levee.storage.volume:
    name: web-1
    source: debian
    size: 20G
    state: attached
    node: host-1
"""

RETURN = """
volume:
  description: The volume as the API describes it, or null. Its socket is C(attachment.report.socket).
  returned: success
  type: dict
"""

from ..module_utils.api import path
from ..module_utils.owned import OWNED, marks, plan_deletion, plan_marks
from ..module_utils.plan import Plan, given, refuse, run

OPTIONS = {
    **OWNED,
    "name": dict(type="str", required=True),
    "state": dict(type="str", default="present", choices=["present", "attached", "detached", "absent"]),
    "node": dict(type="str"),
    "size": dict(type="bytes"),
    "source": dict(type="str"),
    "copies": dict(type="int"),
    "min_copies": dict(type="int"),
    "encrypt": dict(type="bool", default=False),
    "volume_type": dict(type="str"),
    "purge": dict(type="bool", default=False),
}
SHAPE = ("size", "copies", "min_copies")


def find(client, params):
    if "@" in params["name"]:
        refuse(f"'{params['name']}' names a snapshot: use levee.storage.snapshot")
    volume = client.find(path("volumes", params["name"]))
    if volume and volume.get("image"):
        refuse(f"'{params['name']}' is an image, which this module does not manage")
    return volume


def attachment(volume):
    """An attachment that the cluster has made for a repair, or a command for its own work, does not count."""
    found = volume.get("attachment") or {}
    return {} if found.get("repair") or found.get("temporary") else found


def settings(volume):
    return given(
        **{key: volume[key] for key in SHAPE},
        **marks(volume),
        encrypt=bool(volume.get("encryption")),
        volume_type=(volume.get("qos") or {}).get("volume_type"),
        node=attachment(volume).get("node_name"),
    )


def make_plan(client, params, volume):
    plan, resource = Plan(client, settings(volume) if volume else {}), path("volumes", params["name"])
    if params["state"] == "absent":
        if volume:
            plan_deletion(plan, resource, params, purge=params["purge"])
        return plan
    if volume:
        plan_update(plan, resource, params)
    else:
        plan_creation(plan, params)
    if params["state"] == "attached":
        plan_attachment(plan, resource, params)
    elif params["state"] == "detached" and plan.after.pop("node", None):
        plan.request("POST", f"{resource}/detach")
    return plan


def plan_creation(plan, params):
    shape = given(**{key: params[key] for key in SHAPE})
    if params["copies"] == 1:
        shape.setdefault("min_copies", 1)
    options = given(**marks(params), encrypt=params["encrypt"], volume_type=params["volume_type"])
    plan.set(**shape, **options, source=params["source"])
    body = {"name": params["name"], **shape, "options": options}
    if params["source"]:
        volume, _, snapshot = params["source"].partition("@")
        plan.request("POST", "clones", {**body, "from": {"volume": volume, "snapshot": snapshot or "image"}})
    elif "size" in shape:
        plan.request("POST", "volumes", body)
    else:
        refuse(f"volume '{params['name']}' does not exist: give `size` or `source` to create it")


def plan_update(plan, resource, params):
    name, size = params["name"], params["size"]
    if plan.set(encrypt=params["encrypt"] or None):
        refuse(f"`encrypt` of volume '{name}' cannot be changed: clone a snapshot of it")
    durability = given(copies=params["copies"], min_copies=params["min_copies"])
    if plan.set(**durability):
        if plan.after["copies"] < plan.after["min_copies"]:
            refuse(f"volume '{name}' needs {plan.after['min_copies']} copies for each write: raise `copies`")
        plan.request("PATCH", resource, durability)
    if plan.set(size=size):
        if size < plan.before["size"]:
            refuse(f"volume '{name}' has {plan.before['size']} bytes, and is never shrunk: raise `size`")
        plan.request("POST", f"{resource}/resize", {"size": size})
    if plan.set(volume_type=params["volume_type"]):
        plan.request("POST", f"{resource}/retype", {"volume_type": params["volume_type"]})
    plan_marks(plan, resource, params)


def plan_attachment(plan, resource, params):
    def is_served():
        report = attachment(plan.client.request("GET", resource)).get("report")
        return report and report["state"] == "serving"

    if plan.set(node=params["node"]):
        if "node" in plan.before:
            refuse(f"volume '{params['name']}' is attached to {plan.before['node']}: detach it first")
        plan.request("POST", f"{resource}/attach", {"node": params["node"]})
    plan.wait(f"volume '{params['name']}' to be served", is_served)


if __name__ == "__main__":
    run("volume", OPTIONS, find, make_plan, required_if=[("state", "attached", ["node"])])
