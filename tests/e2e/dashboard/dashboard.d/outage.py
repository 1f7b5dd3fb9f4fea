"""What the pages show under load and after a node has died, and taking its volumes over."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from daily import volume
from framework.paths import BIN
from framework.wait import TIMEOUT_S, wait_until
from operating import begin, listed, sees
from page import go
from roles import Users
from shared import check

CELL = """
const [name, row, head] = arguments;
const table = document.querySelector(`table[aria-label='${name}']`);
const column = [...table.rows[0].cells].findIndex((cell) => cell.innerText === head);
return [...table.rows].find((one) => one.querySelector(".name")?.innerText === row).cells[column].innerText;
"""
HEADER_ROWS = """
const middles = [...document.querySelectorAll("header > *, #pages a")].map((e) => e.getBoundingClientRect())
  .map(({ top, bottom }) => (top + bottom) / 2);
return Math.max(...middles) - Math.min(...middles) < 10 && document.documentElement.scrollWidth <= innerWidth;
"""


@contextmanager
def guest_of(users: Users, name: str) -> Iterator[None]:
    socket = wait_until("the socket", lambda: (volume(users, name)["attachment"].get("report") or {}).get("socket"))
    load = ["--rw", "randwrite", "--size", "1M", "--rate", "20", "--time", "3600"]
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    guest = subprocess.Popen([BIN / "levee-bench", "--socket", socket, *load], **quiet)
    try:
        yield
    finally:
        guest.kill()
        guest.wait(TIMEOUT_S)


def shows_a_healthy_cluster(users: Users) -> None:
    browser = users.browser
    users.visit("admin", "#/projects", "IOPS now")
    wait_until("the project's load", lambda: browser.run(CELL, "Projects", "default", "IOPS now") != "0")
    go(browser, "#/nodes", "Version")
    version = users.cluster.levee("node", "list")[0]["software"]["version"]
    check(browser.run(CELL, "Nodes", "node-1", "Version") == version, "the node's version is missing")
    check(browser.run(CELL, "Nodes", "node-1", "Size").endswith("iB"), "the node's capacity is missing")
    go(browser, "#/disks", "Path")
    check(browser.run(CELL, "Disks", "node-1", "Path").endswith("disk-1.img"), "the disk's path is missing")
    check(browser.run(CELL, "Disks", "node-1", "Class") in ("ssd", "hdd"), "the disk's class is missing")
    go(browser, "#/volumes/plain", "Failover\nnone")
    check(not browser.text("dl .warn"), "a clone of a complete image has a warning")
    go(browser, "#/replication", "levee replication create")
    go(browser, "#/", "Room for data")
    sees(browser, ".tiles", f"Volumes\n{len(listed(users.cluster, 'volume'))}\n")
    sees(browser, ".tiles", "MiB\nwith 3 copies")
    go(browser, "#/volumes", "Used")
    check(browser.run(CELL, "Volumes", "plain", "Used") == "0 B", "a clone that was not written takes space")
    browser.look_as(1440, "light")
    check(browser.run(HEADER_ROWS), "the header wraps at 1440 pixels")
    browser.look_as(1280, "light")


def shows_a_dead_node(users: Users) -> None:
    browser = users.browser
    go(browser, "#/volumes", "its node is down")
    cells = [browser.run(CELL, "Volumes", "vm-a", head) for head in ("Guest", "IOPS")]
    check(cells == ["unknown", "–"], f"a volume of a dead node shows {cells}")
    users.inspect("dead-volumes")
    go(browser, "#/nodes", "is down")
    check(browser.run(CELL, "Nodes", "node-1", "IOPS") == "–", "a dead node shows a load")
    go(browser, "#/volumes/plain", "inherited data is not fully redundant")
    check(browser.text("dl .warn"), "a clone is not coloured although its image lacks a copy")
    go(browser, "#/volumes/vm-a", "unknown, because its node is down")
    check("all up to date" not in browser.text(), "a volume of a dead node has all its copies")


def spares_a_new_user(users: Users) -> None:
    """The forced detach was meant for the guest on the dead node."""
    go(users.browser, "#/volumes/vm-e", "its node is down")
    begin(users.browser, "Detach", "On a node that is down")
    users.cluster.levee("volume", "attach", "vm-e", "--node", "node-2")
    users.submit("has another user now", typed="vm-e")
    check(volume(users, "vm-e").get("attachment"), "the new user's attachment was removed")


def takes_over(users: Users) -> None:
    def served(name):
        attachment = volume(users, name)["attachment"]
        return attachment["node_name"], attachment.get("home")

    fields = {"node": "node-3", "typed": "vm-a"}
    users.act("#/volumes/vm-a", "Take over", "fenced for good", fields, "attached to node-3", picture="take-over")
    check(served("vm-a") == ("node-3", None), "the volume was not taken over")
    # After a failover, the volume would return to its node unless it is claimed.
    users.visit("operator", "#/volumes/vm-d", "to any node; it has failed over from node-1")
    users.act("#/volumes/vm-d", "Take over", "still runs on node-1", {"typed": "vm-d"}, "is attached")
    check(served("vm-d")[1] is None, "the volume was not claimed")
    users.visit("operator", "#/nodes/node-1", "vm-c")
    users.inspect("dead-node")
    fields = {"node": "node-2", "typed": "2 volumes"}
    users.act("#/nodes/node-1", "Take over (2)", "vm-b, vm-c", fields, "2 volumes are attached to node-2")
    check(served("vm-b") == served("vm-c") == ("node-2", None), "the node's volumes were not taken over")


def survives_a_dead_node(users: Users) -> None:
    for name in ("vm-a", "vm-b", "vm-c", "vm-d", "vm-e"):
        users.cluster.levee("volume", "create", name, "--size", "64M")
        users.cluster.levee("volume", "attach", name, "--node", "node-1")
    users.cluster.levee("volume", "failover", "vm-d", "any")
    with guest_of(users, "vm-a"):
        shows_a_healthy_cluster(users)
        users.cluster.kill("node-1")
    shows_a_dead_node(users)
    spares_a_new_user(users)
    takes_over(users)
