"""What volumes and snapshots have in common: a project, labels and deletion protection."""

from ansible.module_utils.basic import env_fallback

from .api import LeveeError
from .plan import given, refuse

OWNED = {
    "project": dict(type="str", fallback=(env_fallback, ["LEVEE_PROJECT"])),
    "labels": dict(type="dict"),
    "protected": dict(type="bool"),
}


def marks(source):
    """The labels and the protection in a response of the API, or in the parameters for something new."""
    return {"labels": given(**_labels(source)), "protected": bool(source.get("protected"))}


def plan_marks(plan, resource, params):
    labels = _labels(params)
    if plan.set(labels=given(**{**plan.before["labels"], **labels}), protected=params["protected"]):
        plan.request("PATCH", resource, given(labels=labels, protected=params["protected"]))


def plan_deletion(plan, resource, params, **query):
    def delete_protected():
        plan.client.request("PATCH", resource, {"protected": False})
        try:
            plan.client.find(resource, "DELETE", **query)
        except LeveeError:
            # What cannot be deleted must not lose its protection.
            plan.client.request("PATCH", resource, {"protected": True})
            raise

    if not plan.before["protected"]:
        plan.delete(resource, **query)
    elif params["protected"] is False:
        plan.after = {}
        plan.steps.append(delete_protected)
    else:
        refuse(f"'{params['name']}' is protected: add `protected: false` to delete it")


def _labels(source):
    # YAML turns a value such as 2 into a number.
    return {key: None if value is None else str(value) for key, value in (source.get("labels") or {}).items()}
