"""Runs each action twice: with a role that may not, and with the least role that may."""

from pathlib import Path

from browser import Browser
from framework.cluster import Cluster
from framework.wait import wait_until
from operating import begin, create_token, finish, inspect_all_looks, sees
from page import go
from shared import check

WEAKER = {"operator": "viewer", "admin": "operator"}
# Focuses a field of the dialog. Returns true for a text field, which is emptied for the keys that follow.
FOCUS_FIELD = """
const field = document.querySelector("dialog form").elements[arguments[0]];
field.focus();
if (field.options) field.value = [...field.options].find(({ text }) => text.startsWith(arguments[1])).value;
else field.value = "";
return !field.options;
"""
FOCUS_BOX = """
const box = document.querySelector(`[aria-label='Select ${arguments[0]}']`);
box?.focus();
return Boolean(box);
"""


class Users:
    def __init__(self, browser: Browser, cluster: Cluster, pictures: Path | None) -> None:
        self.browser, self.cluster, self.pictures = browser, cluster, pictures
        self.tokens = {role: create_token(cluster, f"{role}-1", role) for role in ("viewer", "operator", "admin")}

    def visit(self, role: str, address: str, text: str = "") -> None:
        self.browser.run("sessionStorage.setItem(TOKEN_KEY, arguments[0])", self.tokens[role])
        self.browser.reload()
        sees(self.browser, "#user", f"({role})")
        go(self.browser, address, text)

    def inspect(self, name: str) -> None:
        inspect_all_looks(self.browser, name, self.pictures)

    def select(self, *names: str) -> None:
        for name in names:
            wait_until(f"the checkbox of {name}", lambda name=name: self.browser.run(FOCUS_BOX, name))
            self.browser.press(" ")

    def submit(self, result: str, /, **fields: str) -> None:
        for name, value in fields.items():
            if self.browser.run(FOCUS_FIELD, name, value) and value:
                self.browser.press(value)
        self.browser.run("document.querySelector('dialog .buttons').lastChild.focus()")
        finish(self.browser, [], result)

    def begin(self, address, action, says, fields, *, role="operator", selected=()) -> None:
        """Checks that the next weaker role is refused, and then opens the action's dialog as `role`."""
        browser, weaker = self.browser, WEAKER[role]
        self.visit(weaker, address)
        if weaker == "viewer":
            check(not browser.run("return document.querySelector('[type=checkbox]')"), "a viewer can select volumes")
        else:
            self.select(*selected)
        check(action not in browser.text("#actions"), f"the {weaker} is offered '{action}'")
        # A page that believes in a role which its token lacks gets the server's refusal.
        browser.run("selection.clear(); known.session.role = 'admin'; return round()")
        self.select(*selected)
        begin(browser, action)
        self.submit(f"needs the role {role}", **fields)
        check(browser.text("dialog[open] .failure"), f"the refusal of '{action}' is not in its dialog")
        self.visit(role, address)
        self.select(*selected)
        begin(browser, action, says)

    def act(self, address, action, says, fields, result, *, picture=None, **how) -> None:
        self.begin(address, action, says, fields, **how)
        if picture:
            self.inspect(picture)
        self.submit(result, **fields)
