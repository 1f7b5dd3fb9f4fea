"""The actions of daily work. The command line confirms each change."""

from operating import begin, create_token, listed, sees
from page import go
from roles import Users
from shared import check


def volume(users: Users, name: str) -> dict:
    return users.cluster.levee("volume", "show", name)


def parent_of(users: Users, name: str) -> str:
    return "{volume}@{snapshot}".format(**volume(users, name)["parent"])


def creates_from_images(users: Users) -> None:
    fields = {"source": "other-image", "name": "web", "size": "128M", "count": "3"}
    users.begin("#/volumes", "Create from image", "the chosen image", fields)
    users.submit("is not a whole number", **{**fields, "count": "many"})
    users.inspect("from-image")
    users.submit("Volumes web-1 to web-3 are created", **fields)
    check(parent_of(users, "web-3") == "other-image@image", "the volume is not from the chosen image")
    check(volume(users, "web-3")["size"] == 128 << 20, "the volume does not have the size that was entered")
    users.begin("#/snapshots/disk-image%40image", "Create volume", "image disk-image", {"name": "plain"})
    users.submit("already", name="web-1")
    users.submit("Volume plain is created", name="plain")
    check(parent_of(users, "plain") == "disk-image@image", "the volume is not from the page's image")


def clones_and_rolls_back(users: Users) -> None:
    users.act("#/volumes", "Create volume", "", {"name": "db", "size": "64M"}, "Volume db is created")
    users.act("#/volumes/db", "Take snapshot", "", {"name": "small"}, "Snapshot db@small is taken")
    users.act("#/volumes/db", "Resize", "", {"size": "128M"}, "128 MiB")
    users.cluster.levee("snapshot", "create", "db@large")
    users.act("#/volumes/db", "Clone", "", {"source": "db@small", "name": "copy"}, "copy is created", picture="clone")
    check(parent_of(users, "copy") == "db@small", "the clone is not of the chosen snapshot")
    users.act("#/snapshots/db%40large", "Clone", "db@large", {"name": "other"}, "other is created")
    check(parent_of(users, "other") == "db@large", "the clone is not of the page's snapshot")

    users.act("#/volumes/db", "Attach", "", {"node": "node-2"}, "attached to node-2")
    begin(users.browser, "Roll back", "must be detached first")
    users.submit("Nothing was changed", typed="d")
    users.submit("attached", typed="db")
    users.inspect("rollback")
    users.act("#/volumes/db", "Detach", "No guest", {}, "is detached")
    users.act("#/volumes/db", "Roll back", "is lost", {"source": "db@small", "typed": "db"}, "rolled back to small")
    check(volume(users, "db")["size"] == 64 << 20, "the volume was not rolled back to the chosen snapshot")
    users.act("#/snapshots/db%40large", "Roll back", "gets the size", {"typed": "db"}, "rolled back to large")
    check(volume(users, "db")["size"] == 128 << 20, "the volume was not rolled back to the page's snapshot")


def sets_copies_and_limits(users: Users) -> None:
    browser = users.browser
    users.act("#/volumes/db", "Set copies", "fewer failures", {"copies": "2"}, "set to 2 copies", picture="copies")
    check(volume(users, "db")["copies"] == 2, "the copies were not changed")
    begin(browser, "Set copies")
    users.submit("nodes", copies="5")

    fields = {"iops": "500", "write_bandwidth": "1.5M", "percent": "200", "seconds": "60", "weight": "50"}
    users.begin("#/volumes/db", "Set limits", "replace", fields, role="admin")
    users.submit("A burst needs both", **{**fields, "seconds": ""})
    users.submit("must be between", **{**fields, "weight": "9999"})
    users.submit("500 IOPS", **fields)
    # Changing one field keeps the others.
    begin(browser, "Set limits")
    users.inspect("limits")
    users.submit("600 IOPS", iops="600")
    limits = {"iops": 600, "write_bandwidth": 3 << 19}
    qos = volume(users, "db")["qos"]
    kept = (qos["limits"], qos["burst"], qos["weight"])
    check(kept == (limits, {"percent": 200, "seconds": 60}, 50), f"the limits are {qos}")
    begin(browser, "Set limits")
    users.submit("no limits", **dict.fromkeys(fields, ""))
    check(not volume(users, "db").get("qos"), "the limits were not removed")

    # The limits of a type must not become the volume's own.
    users.cluster.levee("type", "create", "gold", "--iops", "700")
    users.cluster.levee("volume", "retype", "db", "gold")
    begin(browser, "Set limits", "In effect now: 700 IOPS")
    users.submit("700 IOPS", bandwidth="10M")
    users.cluster.levee("type", "update", "gold", "--iops", "900")
    check(volume(users, "db")["qos"]["limits"]["iops"] == 900, "the volume no longer follows its type")


def manages_schedules(users: Users) -> None:
    fields = {"name": "often", "volumes": "db, web-*", "at": "0 3 29 2 *", "last": "2", "backup": "Snapshots and"}
    users.begin("#/backups", "Create schedule", "deletes", fields)
    users.submit("at least one rule", **{**fields, "last": "", "daily": ""})
    users.inspect("create-schedule")
    users.submit("Schedule often is created", **{**fields, "daily": "5"})
    (made,) = [one for one in users.cluster.levee("schedule", "list") if one["name"] == "often"]
    settings = (made["volumes"], made["at"], made["keep"]["last"], made["keep"]["daily"], made["backup"])
    check(settings == (["db", "web-*"], "0 3 29 2 *", 2, 5, True), f"the schedule is {made}")
    users.act("#/backups/often", "Run now", "2 last", {}, "has run")
    users.inspect("schedule")
    users.act("#/backups/often", "Delete", "no more snapshots or backups of db, web-*", {}, "is deleted")
    check("often" not in listed(users.cluster, "schedule"), "the schedule was not deleted")
    taken = [name for name in listed(users.cluster, "snapshot") if "@often" in name]
    check(len(taken) == 4, f"the schedule has left {taken}")
    users.act(f"#/snapshots/{taken[0].replace('@', '%40')}", "Delete", "is lost", {"typed": taken[0]}, "is deleted")


def searches(users: Users) -> None:
    for name, tier in (("app-a", "gold"), ("app-b", "gold"), ("app-c", "tin")):
        users.cluster.levee("volume", "create", name, "--size", "64M", "--label", "team=x", "--label", f"tier={tier}")
    users.visit("viewer", "#/volumes/app-c", "tier=tin")
    link = users.browser.run("return [...document.links].find((a) => a.text === 'tier=tin').hash")
    found = {link: "app-c", "#/search/team%3Dx%2Ctier%3Dgold": "app-a app-b", "#/search/P-B": "app-b"}
    found |= {"#/search/tier%3Dgol": "", "#/search/tier": "app-a app-b app-c"}
    for address, expected in found.items():
        go(users.browser, address, "Volumes")
        names = users.browser.text("table[aria-label=Volumes] td.name").split()
        check(names == expected.split(), f"{address} finds {names}")


def acts_on_several(users: Users) -> None:
    page, both = "#/search/team", {"selected": ("app-a", "app-b")}

    def each(read):
        return [read(volume(users, name)) for name in ("app-a", "app-b", "app-c")]

    users.act(page, "Attach (2)", "app-a, app-b", {"node": "node-3"}, "2 volumes are attached to node-3", **both)
    check(each(lambda one: bool(one.get("attachment"))) == [True, True, False], "other volumes were attached")
    users.inspect("selected")
    users.act(page, "Set copies (2)", "", {"copies": "2"}, "2 volumes are set to 2 copies", **both)
    check(each(lambda one: one["copies"]) == [2, 2, 3], "other volumes got two copies")
    users.act(page, "Set limits (2)", "", {"iops": "300"}, "are replaced", role="admin", **both)
    check(each(lambda one: bool(one.get("qos"))) == [True, True, False], "other volumes got limits")
    users.act(page, "Take snapshot (2)", "one point in time", {"name": "all"}, "2 snapshots are taken", **both)
    check(each(lambda one: one.get("snapshots", 0)) == [1, 1, 0], "other volumes got snapshots")
    users.act(page, "Detach (2)", "does not apply: app-c", {}, "2 volumes are detached", selected=["all"])

    # One volume has a snapshot, and another is replaced while the dialog is open.
    users.cluster.levee("snapshot", "delete", "app-b@all")
    sees(users.browser, "#actions", "Delete (3)")
    users.begin(page, "Delete (3)", "must be deleted first", {"typed": "3 volumes"}, selected=["all"])
    users.inspect("delete-several")
    users.cluster.levee("volume", "delete", "app-c", "--purge")
    users.cluster.levee("volume", "create", "app-c", "--size", "64M", "--label", "team=x")
    users.submit("1 of 3 volumes was changed", typed="3 volumes")
    for reason in ("delete that first", "Another volume has the name 'app-c'"):
        sees(users.browser, "#notice", reason)
    users.inspect("partly-deleted")
    left = [name for name in listed(users.cluster, "volume") if name.startswith("app-")]
    check(left == ["app-a", "app-c"], f"these volumes are left: {left}")
    sees(users.browser, "#actions", "Delete (1)")
    users.act("#/trash", "Undelete", "", {}, "app-b is back")


def drains(users: Users) -> None:
    for address in ("#/nodes/node-3", "#/disks/1"):
        users.act(address, "Drain", "loses the capacity", {}, "is being drained")
        users.act(address, "Return to service", "", {}, "is in service")


def works_in_a_project(users: Users) -> None:
    browser, cluster, role = users.browser, users.cluster, "operator in acme"
    cluster.levee("project", "create", "acme")
    cluster.levee("volume", "create", "acme:db", "--size", "64M")
    cluster.levee("snapshot", "create", "acme:db@own")
    users.tokens[role] = create_token(cluster, "bob", "operator", "--project", "acme")
    users.visit(role, "#/volumes/db", "db@own")
    check("Set limits" not in browser.text("#actions"), "a project's user is offered I/O limits")
    begin(browser, "Clone")
    users.submit("Volume twin is created", name="twin")
    begin(browser, "Roll back")
    users.submit("rolled back to own", typed="db")
    go(browser, "#/backups", "No schedules")
    begin(browser, "Create schedule")
    users.submit("Schedule mine is created", name="mine", volumes="*", at="0 3 29 2 *")
    is_own = "acme:twin" in listed(cluster, "volume") and "acme:mine" in listed(cluster, "schedule")
    check(is_own, "the clone or the schedule does not belong to the project")
    go(browser, "#/volumes", "twin")
    browser.run("[...byId('actions').children].find((button) => button.innerText === 'Create from image').click()")
    sees(browser, "#notice", "No images")


def does_daily_work(users: Users) -> None:
    creates_from_images(users)
    clones_and_rolls_back(users)
    sets_copies_and_limits(users)
    manages_schedules(users)
    searches(users)
    acts_on_several(users)
    drains(users)
    works_in_a_project(users)
