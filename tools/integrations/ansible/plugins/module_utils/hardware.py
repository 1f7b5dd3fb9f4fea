"""What nodes and disks have in common: they are drained before they are removed."""

from .plan import refuse

STATE = dict(type="str", default="present", choices=["present", "in-service", "drained", "absent"])


def find_node(client, name):
    return next((node for node in client.items("nodes") if node["name"] == name), None)


def check_room(client, leaving):
    """Refuses to drain the disks with these ids if the drain could never complete, as `levee node drain` does."""
    serving = [disk for disk in client.items("disks") if disk["state"] == "in-service"]
    staying = {disk["node"] for disk in serving if disk["id"] not in leaving}
    if staying == {disk["node"] for disk in serving}:
        return
    for volume in client.items("volumes"):
        if volume["copies"] > len(staying):
            refuse(
                f"volume '{volume['name']}' has {volume['copies']} copies, but the nodes with disks in service "
                f"would be {len(staying)}: add a node first"
            )


def plan_wait_until_empty(plan, leaving):
    plan.wait(
        "the drain, which continues: run the task again, or raise `timeout`",
        lambda: not any(disk["replicas"] for disk in plan.client.items("disks") if disk["id"] in leaving),
    )
