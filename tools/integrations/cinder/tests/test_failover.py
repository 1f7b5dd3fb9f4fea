"""Failover and failback through Cinder's API, between the suite's cluster and a second one."""

import json
import os
import sqlite3
import subprocess
import unittest
from contextlib import closing
from pathlib import Path

import rig
from cloud import Attachment, act, call, create, delete, read, write
from levee_cinder import attachments
from levee_cinder.api import attempts
from levee_cinder.volumes import Volumes

SERVICE = "controller@replicated"
BASE_PORT = int(os.environ["BASE_PORT"])
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("LEVEE_")}
GIB = 1 << 30
FAR = 900 << 20


class Site:
    """Its paths and ports are those in cinder.conf."""

    def __init__(self, directory: Path, replicator_port: int) -> None:
        self.directory, self.address = directory, f"127.0.0.1:{replicator_port}"
        self.command = ["levee", "--json", "--yes", "--dir", str(directory)]

    def levee(self, *arguments: str) -> dict:
        return json.loads(subprocess.check_output([*self.command, *arguments], env=ENVIRONMENT))

    def start_replicator(self) -> None:
        certificates = rig.WORK / "pki" / self.directory.name
        if not certificates.exists():
            self.levee("replication", "certificates", str(certificates.parent), certificates.name, "127.0.0.1")
        options = ["--listen", self.address, "--advertise", self.address, "--tls-certificates", str(certificates)]
        with open(rig.WORK / "replicators.log", "ab") as log:
            command = [*self.command, "replicator", "--node", "node-1", *options]
            self.replicator = subprocess.Popen(command, env=ENVIRONMENT, stdout=log, stderr=log)

    def kill_replicator(self) -> None:
        self.replicator.kill()
        self.replicator.wait()


def restart_service() -> None:
    request = rig.WORK / "restart-replicated"
    request.touch()
    rig.api.wait("cinder-volume to start", lambda: not request.exists())


def fail_over(backend_id: str | None) -> tuple[str, str | None]:
    """Returns the service's replication status and its active back end afterwards."""

    def outcome() -> tuple[str, str | None] | None:
        (service,) = call("GET", f"os-services?host={SERVICE}")
        status = service["replication_status"]
        return None if status == "failing-over" else (status, service["active_backend_id"] or None)

    call("PUT", "os-services/failover_host", {"host": SERVICE, **({"backend_id": backend_id} if backend_id else {})})
    return rig.api.wait("the failover", outcome)


def await_state(volume: str, status: str, replication_status: str) -> None:
    """Cinder updates the volumes after the service."""
    for _ in attempts(20):
        found = call("GET", f"volumes/{volume}")
        state = found["status"], found["replication_status"]
        if state == (status, replication_status):
            return
    raise AssertionError(f"volume {volume} is {state}")


def remove_replication_status(volume: str) -> None:
    """The volumes of earlier releases have none."""
    with closing(sqlite3.connect(rig.WORK / "cinder/cinder.sqlite", timeout=60)) as database, database:
        database.execute("UPDATE volumes SET replication_status = NULL WHERE id = ?", [volume])


def volume_type(name: str, **specs: str) -> str:
    specs = {"volume_backend_name": "replicated", **specs}
    return call("POST", "types", {"volume_type": {"name": name, "extra_specs": specs}})["id"]


class Failover(unittest.TestCase):
    def setUp(self) -> None:
        cluster = Path(os.environ["CLUSTER_DIR"])
        self.first, self.second = Site(cluster, BASE_PORT + 77), Site(cluster / "site-b", BASE_PORT + 78)
        self.addCleanup(self.second.levee, "down", "--kill")
        self.second.levee("up", "--detach", "--nodes", "1", "--disk-size", "4G", "--base-port", str(BASE_PORT + 40))
        self.second.levee("project", "create", "openstack")
        url = f"https://127.0.0.1:{BASE_PORT + 40}"
        token, ca = (str(self.second.directory / file) for file in ("admin.token", "ca.pem"))
        self.at_second = Volumes([url], token, ca, "openstack", timeout=60)
        for site in self.first, self.second:
            site.start_replicator()
            self.addCleanup(site.kill_replicator)
        self.start_host(f"LEVEE_CLUSTER={url}\nLEVEE_TOKEN_FILE={token}\nLEVEE_CA_FILE={ca}\n")
        restart_service()
        # The scheduler must not give it the volumes of later tests.
        self.addCleanup(call, "PUT", "os-services/disable", {"host": SERVICE, "binary": "cinder-volume"})

    def start_host(self, settings: str) -> None:
        """Its node has the same name as one at the first site."""
        directory = rig.WORK / "site-b"
        directory.mkdir()
        (directory / "cinder-host.env").write_text(settings)
        with open(rig.WORK / "site-b.log", "ab") as log:
            command = ["unshare", "--mount", Path(__file__).with_name("host"), "node-1", directory]
            host = subprocess.Popen(command, stdout=log, stderr=log)
        self.addCleanup(host.wait)
        self.addCleanup(host.terminate)

    def test_failover_and_failback(self) -> None:
        self.replicated, self.plain = volume_type("replicated", replication_enabled="<is> True"), volume_type("plain")
        volume = write(create("volume", size=1, volume_type=self.replicated), b"first")
        snapshot = create("snapshot", volume_id=volume)
        clone = create("volume", size=1, source_volid=volume)
        local = create("volume", size=1, volume_type=self.plain)
        await_state(local, "available", "disabled")
        remove_replication_status(local)
        self.switch_as_planned(volume, clone, local, snapshot)
        self.change_replication(clone)
        self.lose_first_site(volume)
        self.return_to_first_site(volume)
        delete("volume", volume)
        for api in rig.api, self.at_second.api:
            self.assertEqual(api.items("volumes") + api.items("replication-groups", project=None), [])
            self.assertTrue(api.items("trash", volume=f"volume-{volume}"))

    def switch_as_planned(self, volume: str, clone: str, local: str, snapshot: str) -> None:
        with Attachment(volume) as device:
            self.assertEqual(fail_over("site-b"), ("enabled", None), "an attached volume prevents it")
            device.write(b"second")
        self.assertEqual(fail_over("site-c"), ("enabled", None))
        self.assertEqual(fail_over(None), ("failed-over", "site-b"))
        await_state(volume, "available", "failed-over")
        await_state(clone, "available", "failed-over")
        await_state(local, "error", "not-capable")
        with Attachment(volume, "site-b") as device:
            self.assertEqual(device.read(), b"second")
            device.write(b"third")
        # Both are at the first site.
        delete("snapshot", snapshot)
        delete("volume", local)
        self.assertEqual(fail_over("default"), ("enabled", None))
        await_state(volume, "available", "enabled")
        await_state(clone, "available", "enabled")
        self.assertEqual((read(volume), read(clone)), (b"third", b"first"))

    def change_replication(self, volume: str) -> None:
        name = f"volume-{volume}"
        act(volume, "os-retype", new_type=self.plain)
        await_state(volume, "available", "disabled")
        self.assertIsNone(self.at_second.api.find(f"volumes/{name}"))
        act(volume, "os-retype", new_type=self.replicated)
        await_state(volume, "available", "enabled")
        self.first.levee("replication", "sync", name)
        # A refused deletion must not end the replication.
        rig.volumes.take_snapshots({name: "foreign"}, "by-hand")
        delete("volume", volume, "available")
        self.assertEqual(self.second.levee("replication", "show", name)["role"], "standby")
        rig.volumes.delete_snapshot(name, "foreign")
        delete("volume", volume)

    def lose_first_site(self, volume: str) -> None:
        attachment = Attachment(volume)
        attachment.write(b"shipped")
        self.first.levee("replication", "sync", f"volume-{volume}")
        self.first.kill_replicator()
        attachment.write(b"unshipped", FAR)
        self.addCleanup(self.first.levee, "up", "--detach")
        self.first.levee("down", "--kill")
        restart_service()
        self.assertEqual(fail_over("site-b"), ("failed-over", "site-b"))
        await_state(volume, "in-use", "failed-over")
        self.assertEqual(attachments.requested_nodes(self.at_second, f"volume-{volume}"), [])
        attachment.delete()
        with Attachment(volume, "site-b") as device:
            self.assertEqual((device.read(), device.read(FAR)), (b"shipped", b""))
            device.write(b"rescued")

    def return_to_first_site(self, volume: str) -> None:
        self.assertEqual(fail_over("default"), ("failed-over", "site-b"), "the first site is still lost")
        self.first.levee("up", "--detach")
        self.first.start_replicator()
        restart_service()
        self.assertEqual(fail_over("default"), ("enabled", None))
        await_state(volume, "available", "enabled")
        act(volume, "os-extend", new_size=2)
        with Attachment(volume) as device:
            self.assertEqual((device.read(), device.read(FAR), device.size()), (b"rescued", b"", 2 * GIB))
        source = {"volume": f"volume-{volume}", "snapshot": "unshipped-1"}
        rig.api.request("POST", "clones", {"name": "kept", "from": source})
        self.assertEqual(rig.Device(attachments.connect(rig.volumes, "kept", "node-1", "ro")).read(FAR), b"unshipped")
        attachments.disconnect_all(rig.volumes, "kept")
        rig.volumes.delete("kept", purge=True)
