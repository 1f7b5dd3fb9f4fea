"""Runs the installed modules against a real cluster of four nodes; tests/e2e/integrations/ansible-test provides both.

They run in this process, because Ansible needs most of a second for each task. The guide's playbooks use Ansible.
"""

import contextlib
import importlib
import io
import json
import os
import runpy
import subprocess
import unittest
from pathlib import Path
from unittest import mock

from ansible.module_utils.testing import patch_module_args

PLUGINS = "ansible_collections.levee.storage.plugins"


def output(*command):
    return subprocess.check_output(command, text=True)


def task(module, **params):
    with patch_module_args(params), contextlib.redirect_stdout(io.StringIO()) as said, contextlib.suppress(SystemExit):
        runpy.run_module(f"{PLUGINS}.modules.{module}", run_name="__main__")
    return json.loads(said.getvalue())


class Modules(unittest.TestCase):
    def changes(self, module, **params):
        """Check mode predicts the change without making it, and a second run changes nothing."""
        runs = [task(module, _ansible_check_mode=check, **params) for check in (True, False, False)]
        self.assertEqual([run.get("msg") or run["changed"] for run in runs], [True, True, False])
        predicted, done, again = (run["diff"] for run in runs)
        self.assertEqual(predicted, done)
        if done["before"]:
            self.assertEqual(done["after"], again["before"])
        return runs[1][module]

    def refuses(self, words, module, **params):
        self.assertIn(words, task(module, **params).get("msg", "it succeeded"))

    def test_volume(self):
        output("levee", "type", "create", "slow", "--iops", "100")
        made = self.changes("volume", name="v", size="8M", copies=1, labels={"a": 1, "b": "x"}, protected=True)
        self.assertEqual((made["size"], made["copies"], made["labels"]), (8 << 20, 1, {"a": "1", "b": "x"}))
        self.changes("volume", name="v", size="16M", volume_type="slow", labels={"a": None, "c": "y"})
        more = self.changes("volume", name="v", copies=2, min_copies=2)
        self.assertEqual((more["id"], more["copies"], more["min_copies"]), (made["id"], 2, 2))
        self.assertEqual(self.changes("volume", name="v", min_copies=1)["min_copies"], 1)
        fixed = [("each write", {"min_copies": 3}), ("cannot", {"encrypt": True})]
        for words, change in [("shrunk", {"size": "8M"}), ("each write", {"copies": 0}), *fixed]:
            self.refuses(words, "volume", name="v", labels={"b": None}, **change)
        served = self.changes("volume", name="v", state="attached", node="node-1")
        self.assertEqual(served["labels"], {"b": "x", "c": "y"})
        self.assertTrue(os.path.exists(served["attachment"]["report"]["socket"]))
        self.refuses("attached to node-1", "volume", name="v", state="attached", node="node-2")
        self.refuses("detach", "volume", name="v", state="absent", protected=False)
        self.changes("volume", name="v", state="detached")
        self.refuses("protected", "volume", name="v", state="absent")
        self.assertIsNone(self.changes("volume", name="v", state="absent", protected=False))
        output("levee", "volume", "undelete", "v")

    def test_snapshot_and_clone(self):
        self.changes("volume", name="parent", size="8M", encrypt=True)
        self.assertEqual(self.changes("snapshot", volume="parent", name="s", protected=True)["state"], "done")
        self.changes("snapshot", volume="parent", name="s", labels={"a": "b"})
        self.assertEqual(self.changes("volume", name="child", source="parent@s")["parent"]["volume"], "parent")
        output("levee", "volume", "attach", "parent@s", "--node", "node-1")
        self.refuses("attached", "snapshot", volume="parent", name="s", state="absent", protected=False)
        output("levee", "volume", "detach", "parent@s")
        self.refuses("protected", "snapshot", volume="parent", name="s", state="absent")
        self.changes("snapshot", volume="parent", name="s", state="absent", protected=False)
        self.changes("volume", name="parent", state="absent", purge=True)
        self.assertNotIn("parent", output("levee", "trash", "list"))

    def test_image(self):
        with open("image.raw", "wb") as file:
            file.write(b"x" * 4096)
        output("levee", "image", "import", "image.raw", "debian")
        self.assertEqual(self.changes("volume", name="web", source="debian", size="8M")["parent"]["volume"], "debian")
        self.refuses("is an image", "volume", name="debian", state="absent")

    def test_node(self):
        self.changes("node", name="node-4", maintenance=True, reason="reboot")
        self.changes("node", name="node-4", maintenance=False)
        self.changes("node", name="node-4", state="drained", timeout=300)
        self.refuses("add a node first", "node", name="node-3", state="drained")
        self.assertFalse(task("node", name="node-4")["changed"])
        self.changes("node", name="node-4", state="in-service")
        self.assertIsNone(self.changes("node", name="node-4", state="absent"))
        self.refuses("no node", "node", name="node-4")

    def test_disk(self):
        disk = {"node": "node-2", "path": os.path.abspath("new.img")}
        self.assertEqual(self.changes("disk", **disk, format=True, size="1G", weight=50)["weight"], 50)
        self.changes("disk", **disk, weight=0)
        self.changes("disk", **disk, state="drained")
        number = self.changes("disk", **disk, state="in-service")["id"]
        output("levee", "disk", "fail", "--yes", str(number))
        self.refuses("is dead", "disk", **disk, state="in-service")
        self.assertIsNone(self.changes("disk", **disk, state="absent"))

    def test_a_replaced_disk_is_not_confused_with_its_successor(self):
        disk = {"node": "node-2", "path": os.path.abspath("swapped.img")}
        old = task("disk", **disk, format=True, size="1G", weight=0)["disk"]
        output("levee", "disk", "fail", "--yes", str(old["id"]))
        token = Path(os.environ["LEVEE_TOKEN_FILE"]).read_text()
        api = importlib.import_module(f"{PLUGINS}.module_utils.api")
        client = api.Client(os.environ["LEVEE_CLUSTER"].split(","), token, os.environ["LEVEE_CA_FILE"])
        disks = f"nodes/{old['node']}/daemon/v1/disks"
        client.wait("the old disk to be empty", lambda: not task("disk", **disk)["disk"]["replicas"])
        client.request("POST", f"{disks}/{old['id']}/remove")
        os.remove(disk["path"])
        client.request("POST", disks, {"path": disk["path"], "format": True, "size": 1 << 30})
        client.wait("the successor", lambda: task("disk", **disk)["disk"]["id"] != old["id"])
        for state in ("drained", "absent"):
            self.refuses(f"disk {old['id']}, must be removed", "disk", **disk, state=state)
        output("levee", "disk", "remove", "--yes", str(old["id"]))
        self.assertEqual(task("disk", **disk)["disk"]["state"], "in-service")

    def test_a_drain_waits_for_the_data(self):
        disks, nodes = (json.loads(output("levee", kind, "list", "--json")) for kind in ("disk", "node"))
        used = next(disk for disk in disks if disk["replicas"])
        node = next(node for node in nodes if node["id"] == used["node"])
        disk = {"node": node["name"], "path": used["path"]}
        self.assertEqual(self.changes("disk", **disk, state="drained", timeout=300)["replicas"], 0)
        self.changes("disk", **disk, state="in-service")

    def test_access(self):
        output("levee", "project", "create", "acme")
        token = output("levee", "token", "create", "acme", "--role", "operator", "--project", "acme").strip()
        self.changes("volume", name="db", size="8M", token=token)
        self.assertFalse(task("volume", name="db", project="acme")["changed"])
        denied = task("node", name="node-1", maintenance=True, token=token)
        self.assertEqual(denied["kind"], "forbidden")
        self.assertNotIn(token, json.dumps(denied))
        with mock.patch.dict(os.environ, LEVEE_TOKEN=token):
            self.refuses("cannot read the token", "volume", name="db", token_file="missing")

    def test_bad_input(self):
        self.refuses("give `size`", "volume", name="new")
        self.refuses("names a snapshot", "volume", name="a@b", state="absent")
        self.refuses("no meta server", "volume", name="new", cluster="https://127.0.0.1:1", timeout=0)
        for name in ("", "../nodes/1"):
            self.assertTrue(task("volume", name=name, size=1, timeout=5)["failed"])

    def test_options_are_documented(self):
        def essence(options):
            keys = ("type", "default", "choices", "required")
            return {name: [option.get(key) for key in keys] for name, option in options.items()}

        modules = ("disk", "node", "snapshot", "volume")
        pages = json.loads(output("ansible-doc", "--json", *(f"levee.storage.{name}" for name in modules)))
        connection = importlib.import_module(f"{PLUGINS}.module_utils.plan").CONNECTION
        for name in modules:
            options = {**connection, **runpy.run_module(f"{PLUGINS}.modules.{name}")["OPTIONS"]}
            self.assertEqual(essence(pages[f"levee.storage.{name}"]["doc"]["options"]), essence(options))


if __name__ == "__main__":
    unittest.main()
