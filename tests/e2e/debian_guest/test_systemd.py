"""The package's units under a real systemd, through an upgrade, a reboot, a power cut and its removal."""

import re

import pytest
from debian_guest.machine import SCRIPTS, package
from framework.paths import ROOT
from framework.wait import wait_until

pytestmark = [pytest.mark.root, pytest.mark.guest, pytest.mark.slow]

LEDGER = f"python3 {SCRIPTS}/ledger.py"
INITIATOR = "iqn.2026-01.com.example:guest"
# A file on a mapped volume, and a volume behind the iSCSI target.
LOADS = {"data": "/srv/data/ledger", "lun": "/dev/disk/by-path/ip-127.0.0.1:3260-*-lun-0"}
UNITS = {path.name.replace("@", "@data") for path in (ROOT / "packaging/systemd").iterdir()}
STARTED_BY_TIMERS = {unit.replace(".timer", ".service") for unit in UNITS if unit.endswith(".timer")}


def mount_at_boot(machine):
    page = (ROOT / "docs/operations/map.md").read_text()
    [fstab] = [line for line in page.splitlines() if line.startswith("/dev/levee/")]
    machine.run(f"""
        levee volume create data --size 256M --copies 1
        levee token create map --role operator --expires 365d | install -m 0600 /dev/stdin /etc/levee/map.token
        echo LEVEE_TOKEN_FILE=/etc/levee/map.token >/etc/levee/map.env
        levee map data
        mkfs.ext4 -q /dev/levee/data
        udevadm settle
        levee unmap data
        echo '{fstab}' >>/etc/fstab
        systemctl daemon-reload
        systemctl start srv-data.mount
        touch {LOADS["data"]}
    """)


def log_in_at_boot(machine):
    [drop_in] = re.findall(r"```ini\n(.+?)```", (ROOT / "docs/operations/iscsi.md").read_text(), re.DOTALL)
    (machine.share / "initiator.conf").write_text(drop_in)
    machine.run(f"""
        install -D -m 0644 -t /etc/systemd/system/levee-target.service.d /share/initiator.conf
        systemctl daemon-reload
        echo InitiatorName={INITIATOR} >/etc/iscsi/initiatorname.iscsi
        levee volume create lun --size 64M --copies 1
        levee --json volume allow lun {INITIATOR} >/run/allowed
        node() {{ iscsiadm -m node -T "$(jq -r .target /run/allowed)" -p 127.0.0.1:3260 "$@"; }}
        node -o new
        node -o update -n node.session.auth.authmethod -v CHAP -n node.session.auth.username -v guest \\
            -n node.session.auth.password -v "$(jq -r .secret /run/allowed)" -n node.startup -v automatic
        systemctl enable --now iscsid
        systemctl restart open-iscsi
        udevadm settle
    """)


def start_loads(machine):
    order = "--property RequiresMountsFor=/srv/data --property After=open-iscsi.service"
    for name, path in LOADS.items():
        machine.run(f"systemd-run --unit load-{name} {order} {LEDGER} write {path} /run/{name}.count")


def progress(machine):
    """Waits until each load has replaced all its blocks once more, and returns their counts of acknowledged writes."""
    for name in LOADS:
        machine.run(f"{LEDGER} advance /run/{name}.count $(systemctl show --value --property MainPID load-{name})")
    return {name: machine.run(f"cat /run/{name}.count") for name in LOADS}


def upgrade(machine, deb):
    machine.run(f"dpkg --install /share/{deb}")
    for step in *(f"systemctl restart levee-{it}" for it in ("metad", "stored", "target")), "levee map --restart data":
        machine.run(step)
        progress(machine)
    running = "for process in $(pgrep '^levee'); do readlink /proc/$process/exe || true; done"
    assert "(deleted)" not in machine.run(running)


def assert_all_is_back(machine, counts):
    # A timer may start its job before the meta server works. The next run has to succeed.
    states = f"""
        for job in {" ".join(STARTED_BY_TIMERS)}; do
            ! systemctl --quiet is-failed $job || systemctl start $job || true
        done
        systemctl is-system-running --wait || true
        systemctl is-active {" ".join(UNITS - STARTED_BY_TIMERS)} srv-data.mount || true
    """
    wait_until("all units", lambda: set(machine.run(states).split()) == {"running", "active"}, 300, 5)
    for name, path in LOADS.items():
        machine.run(f"{LEDGER} check {path} {counts[name]} && echo {counts[name]} >/run/{name}.count")


def reboot(machine):
    start_loads(machine)
    counts = progress(machine)
    machine.shut_down()
    machine.boot()
    assert_all_is_back(machine, counts)
    assert "recovery complete" not in machine.run("dmesg | grep EXT4-fs"), "the volume was not unmounted cleanly"
    shutdown = machine.run("journalctl --boot=-1 --output=cat _PID=1")
    assert not re.findall(r".*(?:timed out|Failed unmounting).*", shutdown)


def cut_power(machine):
    start_loads(machine)
    machine.assert_no_kernel_errors()
    # The configuration has to be on the disk. The loads write directly.
    machine.run("sync --file-system /")
    progress(machine)
    # The last writes are most at risk, so the guest reports its counts to the end.
    report = " ".join(f"$(</run/{name}.count)" for name in LOADS)
    machine.start(f'while true; do echo "acknowledged {report};"; done >/dev/ttyS0')

    def reports():
        return re.findall(r"acknowledged ([\d ]+);", machine.kernel_log())

    wait_until("the guest's counts", lambda: len(set(reports())) > 10)
    machine.cut_power()
    counts = dict(zip(LOADS, reports()[-1].split(), strict=True))
    machine.boot()
    assert_all_is_back(machine, counts)
    start_loads(machine)
    print(f"acknowledged writes before the power cut: {counts}; after it: {progress(machine)}")
    machine.run("levee volume verify data && levee volume verify lun")


def remove_package(machine):
    """No mount may be left on a device that nothing serves."""
    # udev reads a device after its writer has closed it, and a logout would fail that read.
    machine.run("systemctl stop 'load-*' && udevadm settle && iscsiadm -m node --logout && dpkg --remove levee")
    assert machine.run("pgrep --list-full '^levee' || true; findmnt /srv/data || true") == ""


def test_systemd(machine):
    previous = (ROOT / "tests/compatibility/releases/previous").read_text().strip()
    old, new = package(machine.share, previous), package(machine.share)
    machine.boot()
    machine.run(f". {SCRIPTS}/install.sh {old}")
    mount_at_boot(machine)
    log_in_at_boot(machine)
    start_loads(machine)
    progress(machine)
    upgrade(machine, new)
    print("upgraded under load")

    machine.run("systemctl stop 'load-*'")
    machine.run(f". {SCRIPTS}/units.sh")
    ran = re.findall(r"^(?:Started|Finished) (\S+)", machine.run("journalctl --boot --output=cat _PID=1"), re.MULTILINE)
    assert not UNITS - set(ran)
    reboot(machine)
    print("rebooted")
    cut_power(machine)
    remove_package(machine)
    machine.assert_no_kernel_errors()
