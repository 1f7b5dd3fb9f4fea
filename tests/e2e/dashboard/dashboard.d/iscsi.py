"""The page of a volume that is served over iSCSI. No target runs: the test sends a target's requests to the API."""

import json
import ssl
import urllib.request

from framework.wait import TIMEOUT_S
from operating import inspect_all_looks, sees
from page import go
from shared import check

FIRST, SECOND = "iqn.2026-01.com.example:db-1", "iqn.2026-01.com.example:db-2"
RESERVATIONS = {
    "revision": 1,
    "generation": 2,
    "reservation": "write-exclusive-registrants-only",
    "registrations": [
        {"initiator": FIRST, "isid": "00023d000001", "key": "00000000000000a1", "holder": True},
        {"initiator": SECOND, "key": "ddddddddddddddd2", "holder": False},
    ],
}
ROWS = """
const rows = document.querySelectorAll(`table[aria-label='${arguments[0]}'] tbody tr`);
return [...rows].map((row) => [...row.cells].map((cell) => cell.innerText));
"""
CLIPPED = """
const cells = document.querySelectorAll("table[aria-label='Reservation keys'] td");
return [...cells].filter((cell) => cell.scrollWidth > cell.clientWidth).map((cell) => cell.innerText);
"""


def as_admin(cluster, method, path, body=None):
    token = (cluster.directory / "admin.token").read_text().strip()
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    url, data = f"https://127.0.0.1:{cluster.port}/v1/{path}", body and json.dumps(body).encode()
    tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=cluster.directory / "ca.pem"))
    opener = urllib.request.build_opener(tls, urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(url, data, headers, method=method), timeout=TIMEOUT_S) as response:
        return json.load(response)


def reserve(cluster, volume, portal):
    as_admin(cluster, "PUT", "targets/node-2", {"address": portal})
    as_admin(cluster, "POST", "volumes/quorum/target/claim", {"volume": volume["id"], "node": "node-2"})
    (served,) = as_admin(cluster, "GET", "targets/node-2")["served"]
    table = {"tenure": served["tenure"], "reservations": RESERVATIONS}
    as_admin(cluster, "PUT", "volumes/quorum/target/reservations", table)


def shows_iscsi(browser, cluster, pictures):
    cluster.levee("volume", "create", "quorum", "--size", "64M")
    go(browser, "#/volumes/quorum", "writes need 2")
    check("iSCSI" not in browser.text("#content"), "a volume without initiators has a section for iSCSI")
    cluster.levee("volume", "share", "quorum")
    cluster.levee("volume", "allow", "quorum", FIRST)
    cluster.levee("volume", "allow", "quorum", SECOND, "--by-name")
    sees(browser, "#content", "none; run levee target")
    volume, portal = as_admin(cluster, "GET", "volumes/quorum"), f"127.0.0.1:{cluster.port + 92}"
    reserve(cluster, volume, portal)
    for text in (volume["iscsi"]["target"], portal, "Served by\nnode-2", "Shared\nyes"):
        sees(browser, "#content", text)
    sees(browser, "#content", "write exclusive, registrants only")
    initiators, keys = browser.run(ROWS, "Initiators"), browser.run(ROWS, "Reservation keys")
    check(initiators == [[FIRST, "by session"], [SECOND, "by name"]], f"the initiators are {initiators}")
    expected = [["0x00000000000000a1", FIRST, "00023d000001", "yes"], ["0xddddddddddddddd2", SECOND, "all", "no"]]
    check(keys == expected, f"the keys are {keys}")
    check(not browser.run(CLIPPED), f"these cells are cut off: {browser.run(CLIPPED)}")
    actions = browser.text("#actions")
    check("Resize" in actions and "Detach" not in actions, f"the actions are {actions}")
    inspect_all_looks(browser, "iscsi", pictures)
    go(browser, "#/volumes", "quorum")
    cluster.levee("volume", "disallow", "quorum", "--all")
    cluster.levee("volume", "delete", "quorum", "--purge")
    as_admin(cluster, "PUT", "targets/node-2", {"address": None})
