"""Advice about maintenance, drains, schedules, credentials, space and packs."""

from framework.wait import wait_until


def test_advice_operations(start):
    admin = start(3)
    admin.fill("v", "--copies 1")
    for cause, condition, choice in [
        ("maintenance start --for 1h --node node-2", "node-2 is in maintenance", "maintenance stop"),
        ("maintenance start --for 1h", "cluster is in maintenance", "maintenance stop"),
        ("node drain node-2", "node-2 is drained", "node undrain"),
        (f"disk drain {admin.disk('node-2')}", "of node-2 is drained", "disk remove"),
        ("node drain node-3", "node-3 is drained", "node remove"),
    ]:
        admin.levee(cause)
        admin.follow(condition, choice)
        admin.sees_all_well()
    admin.check_data("v")


def test_advice_repair_in_maintenance(start):
    admin = start(2)
    admin.fill("v", "--copies 2")
    admin.levee("up --detach --nodes 3")
    admin.sees_end_of("is being|not known|not reported")
    admin.levee("maintenance start --for 1h", f"disk fail {admin.disk('node-2')}")
    admin.sees("degraded", "waits until the cluster's maintenance ends")
    admin.sees("have to move", "wait until the cluster's maintenance ends")
    admin.follow("cluster is in maintenance", "maintenance stop")
    admin.sees_end_of("degraded")
    admin.check_data("v")


def test_advice_schedules(start):
    admin = start(1)
    admin.levee("schedule create never '*' --at '0 3 31 4 *' --keep-last 1")
    admin.follow("never runs", "schedule delete")

    create = "volume create v --size 4M --copies 1"
    admin.levee(create, "schedule create s v --at @monthly --keep-last 1", "volume rename v old", create)
    admin.follow("no longer takes snapshots of v", "schedule delete")

    admin.levee("project create p --snapshots 0", "volume create p:v --size 4M --copies 1")
    admin.levee("schedule create p:s p:v --at @monthly --keep-last 1")
    admin.attempt("schedule run p:s")
    admin.sees("did not complete")
    admin.levee("project quota p --snapshots none")
    admin.follow("did not complete", "schedule run")
    assert len(admin.levee("snapshot list p:v")) == 1
    admin.sees_all_well()


def test_advice_credentials(start):
    admin = start(1, "--insecure")
    admin.follow("the cluster is open", "security enable")
    admin.levee("token create job --role viewer --expires 1d")
    admin.follow("token job expires", "token revoke")

    admin.levee("project create secret", "key create secret", "down meta-1")
    # `levee up` creates another master key.
    admin.shell("mv master.key right.key")
    admin.levee("up --detach")
    assert "secret" in admin.run_advice("keys cannot be unwrapped", "key list")


def test_advice_trash(start):
    admin = start(1, size="512M")
    admin.fill("old", "--copies 1", mib=16)
    admin.levee("cluster placement --chunk-overcommit 1", "cluster limits --warn 50%")
    assert "--chunk-overcommit" in admin.run_advice("room for new chunks", "cluster placement")
    admin.levee("cluster placement --chunk-overcommit 128")
    admin.sees_end_of("room for new chunks")

    admin.levee("volume delete old", "cluster limits --warn 2%")
    assert "old" in admin.run_advice("trash is at risk", "trash list")
    admin.follow("trash is at risk", "trash empty")
    wait_until("free space", lambda: admin.levee("disk list")[0]["used"] == 0)


def test_advice_full_disk(start):
    for limits, condition in (("--warn 13% --full 14%", "of node-1 is full"), ("--warn 12%", "running out of space")):
        admin = start(1, size="512M")
        admin.fill("v", "--copies 1", mib=64)
        admin.levee("up --detach --nodes 2", f"cluster limits {limits}")
        admin.sees_end_of("has not reported")
        admin.run_advice(condition, "rebalance run")
        admin.run_advice("a rebalance is running", "rebalance status")
        admin.sees_end_of(f"{condition}|a rebalance is running")
        admin.check_data("v")
        admin.levee("down --kill")


def test_advice_classes(start):
    admin = start(1, size="8G")
    large = admin.levee("disk list")[0]["class"]
    small = "ssd" if large == "hdd" else "hdd"
    admin.levee(f'disk add node-1 "$PWD/node-1/small.img" --format --size 512M --class {small}')
    admin.fill("v", f"--copies 1 --class {large}")
    admin.fill("filler", f"--copies 1 --class {small}", mib=32)
    # Maintenance delays the moves until the class is above its limit.
    admin.levee("maintenance start --for 1h", f"volume set v --class {small}")
    admin.run_advice("are changing", "volume show")
    admin.levee("cluster limits --warn 5%")
    admin.sees(f"the {small} disks are filling up")
    admin.levee("maintenance stop")
    admin.follow("is paused", "--class any")
    admin.follow(
        f"the {small} disks are filling up",
        "volume set",
        edit=lambda command: command.replace("NAME --class CLASS", f"filler --class {large}"),
    )
    admin.sees_end_of("are changing|is paused")
    admin.check_data("v")
    admin.check_data("filler")


def test_advice_packs(start):
    admin = start(4)
    admin.fill("v", "--copies 2", mib=16)
    admin.levee("volume cold v --code 2+2", "node drain node-4 --force --wait")
    admin.follow("cannot be satisfied", "volume cold", edit=lambda text: text.replace("K+P", "2+1 --single-parity"))

    # With an empty node that is down, a pass fails although the policy fits. An unfit policy would hide the failure.
    admin.levee("node drain node-3 --force --wait", "down --kill node-3", "node undrain node-3")
    assert "is not fully packed" in admin.attempt("volume pack v --wait").stderr
    # The cluster also retries by itself once the node is back.
    condition = admin.sees("cannot be packed", "volume pack")
    admin.levee("up --detach node-3")
    admin.paste(condition, "volume pack")
    admin.sees_end_of("cannot be packed")
    assert admin.levee("volume show v")["cold"]["packs"] > 0
    admin.check_data("v")
