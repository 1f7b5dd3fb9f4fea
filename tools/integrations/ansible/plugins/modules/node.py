#!/usr/bin/python

DOCUMENTATION = """
module: node
short_description: Drain and remove Levee nodes, and put them into maintenance
description: A node joins the cluster when its storage daemon starts, so this module cannot create one.
extends_documentation_fragment: [levee.storage.common]
options:
  name:
    description: The name of the node.
    type: str
    required: true
  state:
    description:
      - C(present) leaves a drain as it is, and C(in-service) ends it.
      - C(drained) waits until the node is empty. C(absent) then removes it; stop its daemon afterwards.
    type: str
    choices: [present, in-service, drained, absent]
    default: present
  maintenance:
    description: Whether the node has a maintenance window, in which its disks are not declared dead.
    type: bool
  maintenance_seconds:
    description: The length of a new window. One that is open is not extended.
    type: int
    default: 3600
  reason:
    description: The reason for a new drain or window, which lists and events show.
    type: str
"""

EXAMPLES = """
- name: Announce a reboot
  levee.storage.node:
    name: host-2
    maintenance: true

- name: Retire a host
  levee.storage.node:
    name: host-4
    state: absent
    timeout: 86400
"""

RETURN = """
node:
  description: The node as the API describes it, or null.
  returned: success
  type: dict
"""

from ..module_utils.api import path
from ..module_utils.hardware import STATE, check_room, find_node, plan_wait_until_empty
from ..module_utils.plan import Plan, refuse, run

OPTIONS = {
    "name": dict(type="str", required=True),
    "state": STATE,
    "maintenance": dict(type="bool"),
    "maintenance_seconds": dict(type="int", default=3600),
    "reason": dict(type="str"),
}


def find(client, params):
    return find_node(client, params["name"])


def make_plan(client, params, node):
    name, state = params["name"], params["state"]
    if not node:
        if state != "absent":
            refuse(f"there is no node '{name}': start its storage daemon")
        return Plan(client, {})
    has_window = any(window.get("node") == name for window in client.request("GET", "maintenance")["items"])
    plan = Plan(client, {"draining": bool(node.get("draining")), "maintenance": has_window})
    resource, drain = path("nodes", node["id"]), state in ("drained", "absent")
    if plan.set(maintenance=params["maintenance"]):
        if has_window:
            plan.request("DELETE", "maintenance", node=name)
        else:
            window = {"node": name, "seconds": params["maintenance_seconds"], "reason": params["reason"]}
            plan.request("POST", "maintenance", window)
    if state != "present" and plan.set(draining=drain):
        if drain:
            check_room(client, node["disks"])
        plan.request("POST", f"{resource}/state", {"drain": drain, "reason": params["reason"]})
    if drain:
        plan_wait_until_empty(plan, node["disks"])
    if state == "absent":
        plan.delete(resource)
    return plan


if __name__ == "__main__":
    run("node", OPTIONS, find, make_plan)
