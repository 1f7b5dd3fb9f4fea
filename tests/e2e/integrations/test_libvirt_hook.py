"""`levee libvirt-hook`, called as libvirt calls it. `libvirt-test` has the real libvirt."""

import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from xml.etree import ElementTree

import pytest
from framework.commands import clean_environment
from framework.paths import BIN
from framework.wait import wait_until


def disk_socket(domain):
    return Path(ElementTree.fromstring(domain).find("devices/disk/source").get("path"))


@pytest.mark.fast
def test_libvirt_hook(cluster):
    started = cluster("--nodes", "3", "--disk-size", "1G")

    def output(*arguments, text=""):
        command = [BIN / "levee", "--dir", started.directory, *arguments]
        return subprocess.check_output(command, env=clean_environment(), input=text, text=True)

    def hook(node, operation, domain):
        call = ["vm", operation, "end" if operation == "release" else "begin", "-"]
        return output("libvirt-hook", "--sockets", started.directory / "run", "--node", node, "--", *call, text=domain)

    def place():
        """The volume's node, and the target of its migration."""
        volume = started.levee("volume", "show", "vm")
        attachment, migration = volume.get("attachment") or {}, volume.get("migration") or {}
        return None if attachment.get("repair") else attachment.get("node_name"), migration.get("target")

    started.levee("volume", "create", "vm", "--size", "64M")
    started.levee("volume", "attach", "vm", "--node", "node-1")
    source = output("qemu", "vm", "--libvirt")
    started.levee("volume", "detach", "vm")

    # At boot, libvirt may start a guest before the storage daemon works.
    started.kill("node-1")
    wait_until("the node to be down", lambda: any(it["state"] == "down" for it in started.levee("node", "list")))
    with ThreadPoolExecutor() as pool:
        prepared = pool.submit(hook, "node-1", "prepare", source)
        assert not wait([prepared], timeout=2).done
        started.levee("up", "--detach")
        prepared.result()
    hook("node-1", "start", source)
    assert place() == ("node-1", None) and disk_socket(source).is_socket()
    target = hook("node-2", "migrate", source)
    hook("node-2", "prepare", target)
    assert place() == ("node-1", "node-2") and disk_socket(target).is_socket()
    hook("node-1", "release", source)
    assert place() == ("node-2", None)
    hook("node-2", "release", target)
    assert place() == (None, None)
