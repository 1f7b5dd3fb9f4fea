#!/usr/bin/python

DOCUMENTATION = """
module: snapshot
short_description: Take and delete snapshots of Levee volumes
description: A snapshot that exists is not taken again. The task waits until the snapshot can be cloned.
extends_documentation_fragment: [levee.storage.common, levee.storage.common.owned]
options:
  volume:
    description: The name of the volume.
    type: str
    required: true
  name:
    description: The name of the snapshot.
    type: str
    required: true
  state:
    description: A deleted snapshot counts as absent, even while the cluster keeps its data for clones.
    type: str
    choices: [present, absent]
    default: present
"""

EXAMPLES = """
- name: Keep the state before an upgrade
  levee.storage.snapshot:
    volume: db
    name: before-upgrade
"""

RETURN = """
snapshot:
  description: The snapshot as the API describes it, or null.
  returned: success
  type: dict
"""

from ..module_utils.api import path
from ..module_utils.owned import OWNED, marks, plan_deletion, plan_marks
from ..module_utils.plan import Plan, run

OPTIONS = {
    **OWNED,
    "volume": dict(type="str", required=True),
    "name": dict(type="str", required=True),
    "state": dict(type="str", default="present", choices=["present", "absent"]),
}


def resource_of(params):
    return path("volumes", params["volume"], "snapshots", params["name"])


def find(client, params):
    snapshot = client.find(resource_of(params))
    return snapshot if snapshot and snapshot["state"] != "deleting" else None


def make_plan(client, params, snapshot):
    plan, resource = Plan(client, marks(snapshot) if snapshot else {}), resource_of(params)
    if params["state"] == "absent":
        if snapshot:
            plan_deletion(plan, resource, params)
        return plan
    if snapshot:
        plan_marks(plan, resource, params)
    else:
        plan.set(**marks(params))
        name = {"volume": params["volume"], "snapshot": params["name"]}
        plan.request("POST", "snapshots", {"snapshots": [name], **marks(params)})
    plan.wait(
        f"snapshot '{params['name']}' to be complete",
        lambda: client.request("GET", resource)["state"] == "done",
    )
    return plan


if __name__ == "__main__":
    run("snapshot", OPTIONS, find, make_plan)
