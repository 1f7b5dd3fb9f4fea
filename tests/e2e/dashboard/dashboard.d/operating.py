"""Logging in, and the actions, with keys alone. The command line confirms each change."""

import socket

from framework.cluster import Cluster
from framework.wait import wait_until
from page import FOCUSED, LOOKS, go, inspect, tab_to
from shared import check

FOCUS_ACTION = """
const button = [...document.querySelectorAll("#actions button")].find((e) => e.innerText === arguments[0]);
button?.focus();
return Boolean(button);
"""


def sees(browser, selector, text):
    wait_until(f"'{text}' in {selector}", lambda: text in browser.text(selector))


def inspect_all_looks(browser, name, pictures):
    for look in reversed(LOOKS):
        browser.look_as(*look[:2])
        # Tables get the columns for this width with a refresh.
        browser.run("return round()")
        inspect(browser, name, look, pictures)


def is_logged_out(browser):
    sees(browser, "#title", "Log in")
    left = browser.run("return savedToken() || byId('content').textContent || byId('cluster').textContent")
    check(not left, "the token or the cluster's state is in the page without a login")


def log_in(browser, token, role):
    is_logged_out(browser)
    browser.press(token, "Enter")
    sees(browser, "#user", f"({role})")
    elsewhere = "return [location.href, document.cookie, JSON.stringify(localStorage), byId('token').value].join()"
    check(token not in browser.run(elsewhere), "the token is kept outside the session's storage")


def create_token(cluster: Cluster, name: str, role: str, *options: str) -> str:
    return cluster.output("token", "create", name, "--role", role, *options).strip()


def has_a_login(browser, cluster, pictures):
    """Leaves an operator logged in."""
    is_logged_out(browser)
    browser.press("nonsense", "Enter")
    sees(browser, "#login-error", "malformed")
    inspect_all_looks(browser, "login", pictures)
    log_in(browser, create_token(cluster, "vera", "viewer"), "viewer")
    browser.reload()
    go(browser, "#/volumes/first", "writes need 2")
    check(not browser.text("#actions"), "a viewer is offered actions")
    cluster.levee("token", "revoke", "vera")
    sees(browser, "#login-error", "revoked")
    token = create_token(cluster, "otto", "operator")
    log_in(browser, token, "operator")
    tab_to(browser, "Log out")
    browser.press("Enter")
    log_in(browser, token, "operator")


def begin(browser, action, text=""):
    wait_until(f"the action '{action}'", lambda: browser.run(FOCUS_ACTION, action))
    browser.press("Enter")
    wait_until(f"the dialog of '{action}'", lambda: browser.text("dialog[open]"))
    check(text in browser.text("dialog"), f"'{action}' does not say '{text}': {browser.text('dialog')}")


def finish(browser, keys, result):
    browser.press(*keys, "Enter")
    said = wait_until(f"'{result}'", lambda: browser.text("#notice, dialog .failure").strip())
    check(result in said, f"expected '{result}', but the page says: {said}")


def listed(cluster, kind):
    return cluster.output(kind, "list", "--quiet").split()


def creates(browser, cluster, pictures):
    go(browser, "#/volumes", "all (")
    begin(browser, "Create volume")
    finish(browser, ["third", "Tab", "64"], "is not a size")
    inspect_all_looks(browser, "create", pictures)
    finish(browser, ["M"], "Volume third is created")
    check("third" in listed(cluster, "volume"), "the volume was not created")


def changes_a_volume(browser, cluster):
    def volume():
        return cluster.levee("volume", "show", "third")

    go(browser, "#/volumes/third", "64 MiB")
    begin(browser, "Resize", "64 MiB")
    finish(browser, ["0.125G"], "128 MiB")
    check(volume()["size"] == 128 << 20, "the volume was not resized")
    begin(browser, "Take snapshot")
    finish(browser, ["friday"], "Snapshot third@friday is")
    begin(browser, "Attach")
    finish(browser, ["node-2", "Tab", "Tab"], "attached to node-2")
    with socket.socket(socket.AF_UNIX) as guest:
        guest.connect(wait_until("the socket", lambda: (volume()["attachment"].get("report") or {}).get("socket")))
        # A front end begins with VHOST_USER_GET_FEATURES.
        guest.sendall(bytes([1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]))
        sees(browser, "dl", "connected")
        begin(browser, "Detach", "loses its disk")
        finish(browser, ["third"], "is detached")
    wait_until("the detach", lambda: not volume().get("attachment"))


def deletes(browser, cluster, pictures):
    begin(browser, "Delete", "This deletes volume third, which is empty")
    finish(browser, ["thir"], "Nothing was changed")
    finish(browser, ["d"], "delete that first")
    inspect_all_looks(browser, "delete", pictures)
    browser.press("Escape")
    wait_until("the focus to return to the action", lambda: browser.run(FOCUSED) == "Delete")
    go(browser, "#/snapshots/third%40friday", "done")
    begin(browser, "Delete", "(128 MiB) is lost")
    finish(browser, ["third@friday"], "is deleted")
    go(browser, "#/volumes/third", "128 MiB")
    begin(browser, "Delete")
    finish(browser, ["third"], "is deleted")
    check("third" not in listed(cluster, "volume"), "the volume was not deleted")
    go(browser, "#/trash", "third")
    inspect_all_looks(browser, "trash", pictures)
    begin(browser, "Undelete")
    finish(browser, ["Tab", "Tab"], "is back")
    check("third" in listed(cluster, "volume"), "the volume was not undeleted")


def drains(browser, cluster, pictures):
    for kind, name in (("node", "node-2"), ("disk", "1")):
        go(browser, f"#/{kind}s/{name}", "State")
        begin(browser, "Drain", f"loses the capacity of {kind} {name}")
        check("2 nodes would be left" in browser.text("dialog"), "a drain does not warn of too few nodes")
        check(browser.run(FOCUSED) == "Cancel", "a second Enter would confirm the drain")
        inspect(browser, f"drain-{kind}", LOOKS[0], pictures)
        finish(browser, ["Tab"], "is being drained")
        check("drain" in cluster.output(kind, "list"), f"the {kind} is not being drained")
        begin(browser, "Return to service")
        finish(browser, ["Tab"], "is in service")
        check("drain" not in cluster.output(kind, "list"), f"the {kind} is still being drained")


def operates(browser, cluster, pictures):
    creates(browser, cluster, pictures)
    changes_a_volume(browser, cluster)
    deletes(browser, cluster, pictures)
    drains(browser, cluster, pictures)


def needs_no_login(browser):
    go(browser, "#/nodes/node-1", "State")
    check("Log out" not in browser.text("header"), "an open cluster offers to log out")
    begin(browser, "Drain")
    finish(browser, ["Tab"], "is being drained")


def shows_one_project(browser, cluster, pictures):
    """Leaves a project's operator logged in."""
    cluster.levee("project", "create", "acme", "--volumes", "7", "--provisioned", "30T")
    cluster.levee("volume", "create", "acme:own", "--size", "1G")
    # No replicator runs, so the peer is never contacted.
    cluster.levee("replication", "create", "mirror", "acme:own", "--peer", f"127.0.0.1:{cluster.port + 91}")
    browser.run("endSession('')")
    log_in(browser, create_token(cluster, "bob", "operator", "--project", "acme"), "operator in acme")
    go(browser, "#/volumes/own", "mirror, primary")
    go(browser, "#/replication", "1 of 7")
    check("Replication" not in browser.text("header"), "a project's user is offered the replication groups")
    pages = {"#/volumes/own": "was created", "#/search/o": "own", "#/volumes": "own", "#/": "1 of 7"}
    for address, text in pages.items():
        go(browser, address, text)
        told = [word for word in ("first", "acme:", "Disks") if word in browser.text("body")]
        check(not told, f"{address} shows {told} to a project's user")
    inspect_all_looks(browser, "project", pictures)
