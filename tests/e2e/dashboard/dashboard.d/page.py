"""How the test moves through the dashboard, and judges what it sees."""

import json

from framework.wait import wait_until
from shared import check

VIOLATIONS = """
const options = { resultTypes: ["violations"], preload: false, ...arguments[0] };
return axe.run(options).then(({ violations }) => violations.map((v) => [v.help, v.nodes[0].html]));
"""
# How wide, in which colours, and what axe-core looks at: what does not depend on them once.
LOOKS = [
    (1280, "light", {}),
    (1280, "dark", {"runOnly": ["color-contrast"]}),
    (400, "light", {"runOnly": ["target-size"]}),
]
FOCUSED = "const e = document.activeElement; return e === document.body ? null : e.innerText || e.ariaLabel"


def go(browser, address, text):
    browser.run("location.hash = arguments[0]", address)
    is_shown = "return shown.path === arguments[0] && byId('content').innerText.includes(arguments[1])"
    wait_until(f"'{text}' on {address}", lambda: browser.run(is_shown, address, text))


def tab_to(browser, name):
    """Presses Tab until something has the focus; each stop must be seen. After the last one the page itself has it."""
    for _ in range(200):
        browser.press("Tab")
        focused = browser.run(FOCUSED)
        outline = browser.run("return getComputedStyle(document.activeElement).outlineStyle")
        check(not focused or outline != "none", f"one does not see that '{focused}' has the focus")
        if focused == name:
            return
    check(False, f"'{name}' cannot be reached with the Tab key")


def inspect(browser, name, look, pictures):
    """What is shown must fit the screen, and satisfy axe-core."""
    width, scheme, rules = look
    where = f"{name}, {width} pixels, {scheme}"
    wide = browser.run("return document.documentElement.scrollWidth")
    check(wide <= width, f"{where}: {wide} pixels wide")
    broken = [word for word in ("NaN", "undefined", "[object") if word in browser.text("body")]
    check(not broken, f"{where}: the page shows {broken}")
    wrong = browser.run(VIOLATIONS, rules)
    check(not wrong, f"{where}: {json.dumps(wrong, indent=1)}")
    if pictures:
        browser.picture(pictures / f"{name}-{width}-{scheme}.png")
