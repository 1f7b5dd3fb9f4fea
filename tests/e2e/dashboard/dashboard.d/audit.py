"""The audit log, after the actions of daily.py."""

from framework.wait import wait_until
from operating import sees
from page import go
from roles import Users
from shared import check

ROWS = "return [...document.querySelectorAll('tbody tr')].map((row) => row.innerText)"
# Makes the page read the log in many requests.
SMALL_PAGES = """
const whole = request;
request = (method, path, options) => whole(method, path.replace("audit?limit=1000", "audit?limit=50"), options);
"""
APPLY = "location.hash = `#/audit?${arguments[0]}`; return round()"


def rows(users: Users, query: str) -> list[str]:
    users.browser.run(APPLY, query)
    return users.browser.run(ROWS)


def filters(users: Users) -> None:
    browser = users.browser
    browser.run("document.querySelector('[name=text]').focus()")
    browser.press("ROLLBACK ")
    browser.run("return round()")
    browser.press("viewer-1", "Enter")
    wait_until("the viewer's two rollbacks", lambda: len(browser.run(ROWS)) == 2)
    newer, older = browser.run(ROWS)
    check("large" in newer and "small" in older and "denied (403)" in newer, f"the records are {newer}, {older}")
    check(len(rows(users, "text=rollback+operator-1&result=done")) == 2, "the filter by result does not work")
    text = browser.run("return document.querySelector('[name=text]').value")
    check(text == "rollback operator-1", f"the field does not follow the address: {text}")
    day = rows(users, "text=rollback")[0][:10]
    check(rows(users, f"text=rollback&from={day}&to={day}"), "a range of dates leaves out its own days")
    check(not rows(users, "to=2020-01-01") and not rows(users, "from=2999-01-01"), "dates do not filter")
    sees(browser, "#content", "No record matches")


def reads_the_audit_log(users: Users) -> None:
    browser = users.browser
    users.visit("operator", "#/audit", "Only an admin")
    check("Audit" not in browser.text("#pages"), "an operator is offered the audit log")
    users.visit("admin", "#/", "Health")
    browser.run(SMALL_PAGES)
    go(browser, "#/audit", "token/operator-1")
    check("Audit" in browser.text("#pages"), "an admin is not offered the audit log")
    check(rows(users, "text=schedules"), "no record is about schedules")
    users.inspect("audit")
    rows(users, "")
    filters(users)
    browser.run("""return (async () => {
      for (let i = 0; i < 201; i += 1) await send("PATCH", "/v1/volumes/db", { labels: { turn: `n${i}` } });
    })()""")
    newest = rows(users, "text=turn+PATCH")
    check(len(newest) == 200 and "n200" in newest[0], f"the page has {len(newest)} records, and begins {newest[:1]}")
    browser.run("[...document.links].find((a) => a.text === 'Older').click()")
    sees(browser, "#content", "1 of 201 matching records")
    sees(browser, "tbody", '"n0"')
    browser.run("location.hash = '#/events?text=db+rolled+small'")
    wait_until("the event of a rollback", lambda: "rolled back to db@small" in browser.text("ol.events"))
    check("created" not in browser.text("ol.events"), "the filter of events does not work")
