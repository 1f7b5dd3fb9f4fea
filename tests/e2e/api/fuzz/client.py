"""Does an operator's day of work with a client that was generated from the API's own description."""

import importlib
import ssl
import sys
from datetime import datetime, timedelta, timezone
from pathlib import Path

from levee_client import AuthenticatedClient, models

# The second argument is the directory that `levee init` has written.
URL, INIT = sys.argv[1], Path(sys.argv[2])
CLIENT = AuthenticatedClient(base_url=URL, token=(INIT / "admin.token").read_text(encoding="ascii").strip(),
                             verify_ssl=ssl.create_default_context(cafile=INIT / "ca.pem"))
GIB = 1 << 30
USED = set()


def call(operation, *path, status=200, **options):
    """Calls TAG.OPERATION_ID, and returns the parsed response."""
    USED.add(operation)
    response = importlib.import_module(f"levee_client.api.{operation}").sync_detailed(*path, client=CLIENT, **options)
    assert response.status_code == status, (operation, response)
    if status == 201:
        CLIENT.get_httpx_client().get(response.headers["location"]).raise_for_status()
    return response.parsed


def volume_names():
    """Reads the list in small pages."""
    pages = [call("volumes.list_volumes", limit=2)]
    while pages[-1].next_:
        pages.append(call("volumes.list_volumes", limit=2, after=pages[-1].next_))
    return [volume.name for page in pages for volume in page.items]


def provision():
    create = models.CreateVolume(name="db", size=GIB)
    made = call("volumes.create_volume", body=create, idempotency_key="order-1", status=201)
    assert call("volumes.create_volume", body=create, idempotency_key="order-1", status=201) == made
    assert call("volumes.create_volume", body=create, status=409).kind.value == "exists"
    batch = models.CreateVolumes(volumes=[models.CreateVolume(name=f"web-{i}", size=4096) for i in (1, 2, 3)])
    done = call("volumes.create_volumes", body=batch)
    assert done.created == 3 and [item.name for item in done.items] == ["web-1", "web-2", "web-3"]
    assert volume_names() == ["db", "web-1", "web-2", "web-3"]
    call("volumes.update_volume", "db", body=models.UpdateVolume.from_dict({"labels": {"team": "shop"}}))
    assert call("volumes.get_volume", "db").labels["team"] == "shop"
    attached = call("volumes.attach_volume", "web-1", body=models.AttachVolume(node="node-1"))
    assert attached.attachment.node_name == "node-1"
    assert call("volumes.delete_volume", "web-1", status=409).kind.value == "conflict"
    call("volumes.detach_volume", "web-1")


def protect():
    monday = models.SnapshotName(volume="db", snapshot="monday")
    call("snapshots.create_snapshots", body=models.CreateSnapshots(snapshots=[monday]), status=201)
    [taken] = call("snapshots.list_volume_snapshots", "db").items
    assert abs(datetime.now(timezone.utc) - taken.created_at) < timedelta(minutes=10)
    call("volumes.create_clones", body=models.CreateClones(from_=monday, name="test"), status=201)
    assert call("snapshots.get_snapshot", "db", "monday").clones == 1
    assert call("volumes.resize_volume", "db", body=models.ResizeVolume(size=2 * GIB)).size == 2 * GIB
    assert call("snapshots.roll_back_volume", "db", body=models.Rollback(snapshot="monday")).size == GIB
    nightly = models.Schedule(name="nightly", volumes=["shop-*"], at="0 3 * * *", keep=models.Keep(daily=7))
    assert call("snapshots.create_schedule", body=nightly, status=201).next_run_at.hour == 3


def operate():
    assert call("cluster.get_health").summary and len(call("cluster.list_members").items) == 1
    node = call("nodes.list_nodes").items[-1]
    [window] = call("repair.start_maintenance", body=models.StartMaintenance(node=node.name, seconds=3600)).items
    assert window.until - window.since == timedelta(hours=1)
    assert not call("repair.stop_maintenance", node=node.name).items
    assert call("cluster.forecast_drain", body=models.WhatIf(nodes=[node.name])).homeless == 0
    for drain in (True, False):
        call("nodes.set_node_state", node.id, body=models.SetNodeState(drain=drain))
        assert call("nodes.get_node", node.id).draining == drain
    assert call("nodes.update_disk", node.disks[0], body=models.SetDiskWeight(weight=50)).weight == 50
    assert call("cluster.update_placement", body=models.ChangePlacement(reserve_percent=10)).reserve_percent == 10
    assert call("cluster.get_capacity").provisioned >= 3 * GIB
    assert "db" in [event.subject for event in call("cluster.list_events").items]


def grant_access():
    assert call("security.get_session").name == "token/admin"
    call("security.create_token", body=models.CreateToken(name="shop", role=models.Role.VIEWER), status=201)
    assert [token.name for token in call("security.list_tokens").items] == ["admin", "shop"]
    call("security.revoke_token", "shop", status=204)
    assert "/v1/tokens/shop" in [record.path for record in call("security.list_audit_records").items]


def clean_up():
    call("snapshots.delete_schedule", "nightly", status=204)
    families = [models.Family(name="web", count=3), models.Family(name="test")]
    assert call("volumes.delete_volumes", body=models.DeleteVolumes(volumes=families)).deleted == 4
    call("snapshots.delete_snapshot", "db", "monday")
    call("volumes.delete_volume", "db", status=204)
    assert call("volumes.get_volume", "db", status=404).kind.value == "not-found"
    assert volume_names() == []


with CLIENT:
    for work in (provision, protect, operate, grant_access, clean_up):
        work()
print(f"generated client: {len(USED)} operations work")
