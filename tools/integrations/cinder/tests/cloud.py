"""Cinder's REST API, called as users and Nova do."""

import contextlib
import os
import time

import requests
import rig

PROJECT = os.environ["OS_PROJECT_ID"]
HEADERS = {"X-Service-Roles": "service", "OpenStack-API-Version": "volume 3.71"}
INSTANCE = "6f1d0f0e-5b1c-4c56-9d55-0a8f6f3c2b11"
BACKEND = "controller@levee#levee"


def call(method, path, body=None, user="admin"):
    """Returns the content of the response's only field, or None if there is none or nothing to read."""
    url = f"{os.environ['CINDER_ENDPOINT']}/{PROJECT}/{path}"
    headers = {"X-Auth-Token": f"{user}:{PROJECT}", **HEADERS}
    response = requests.request(method, url, json=body, headers=headers, timeout=300)
    if (method, response.status_code) == ("GET", 404):
        return None
    assert response.ok, f"{method} {path}: {response.text}"
    return next(iter(response.json().values())) if response.content else None


def settle(kind, id, wanted="available"):
    """Waits until the operation in progress has ended, which must be with that status."""

    def outcome():
        # Eager polling would take more processor time than the operation.
        time.sleep(0.3)
        status = (call("GET", f"{kind}s/{id}") or {"status": "gone"})["status"]
        return status.startswith(("available", "in-use", "error", "gone")) and status

    status = rig.api.wait(f"{kind} {id}", outcome)
    assert status == wanted, f"{kind} {id} is {status}, not {wanted}"
    return id


def create(kind, wanted="available", **fields):
    return settle(kind, call("POST", f"{kind}s", {kind: fields}, "member")["id"], wanted)


def delete(kind, id, wanted="gone"):
    call("DELETE", f"{kind}s/{id}")
    settle(kind, id, wanted)


def act(volume, action, wanted="available", user="member", **fields):
    result = call("POST", f"volumes/{volume}/action", {action: fields}, user)
    settle("volume", volume, wanted)
    return result


def volume_type(qos=None, multiattach=False, **specs):
    name, specs = os.urandom(8).hex(), {f"levee:{key}": value for key, value in specs.items()}
    specs["volume_backend_name"] = "levee"
    if multiattach:
        specs["multiattach"] = "<is> True"
    id = call("POST", "types", {"volume_type": {"name": name, "extra_specs": specs}})["id"]
    if qos:
        qos = call("POST", "qos-specs", {"qos_specs": {"name": name, "consumer": "back-end", **qos}})
        call("GET", f"qos-specs/{qos['id']}/associate?vol_type_id={id}")
    return id


class Attachment(rig.Device, contextlib.AbstractContextManager):
    def __init__(self, volume, node="node-1"):
        connector = {"host": f"{node}.example.com", "mountpoint": "/dev/vdb"}
        fields = {"volume_uuid": volume, "instance_uuid": INSTANCE, "connector": connector}
        attachment = call("POST", "attachments", {"attachment": fields}, "member")
        self.id, connection = attachment["id"], attachment["connection_info"]
        assert connection["driver_volume_type"] == "local"
        super().__init__(connection["device_path"], node)
        call("POST", f"attachments/{self.id}/action", {"os-complete": None})

    def delete(self):
        call("DELETE", f"attachments/{self.id}", user="member")

    def __exit__(self, *error):
        self.delete()


def read(volume, offset=0):
    with Attachment(volume) as device:
        return device.read(offset)


def write(volume, data, offset=0):
    with Attachment(volume) as device:
        device.write(data, offset)
    return volume


def in_levee(volume):
    name_id = call("GET", f"volumes/{volume}")["os-vol-mig-status-attr:name_id"]
    return rig.volumes.get(f"volume-{name_id or volume}")
