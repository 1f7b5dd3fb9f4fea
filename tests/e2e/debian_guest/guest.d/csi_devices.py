"""Runs in the guest: takes claims through their life on ublk, NBD and open-iscsi. The argument names one of them."""

import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from plugin import CGROUP, Plugin, Use, block, mounted, retried

MIB = 1 << 20
LEDGER = [sys.executable, Path(__file__).with_name("ledger.py")]


def output(*command):
    return subprocess.check_output(command, text=True).strip()


class Load:
    def __init__(self, path, name):
        self.path, self.progress = path, Path(f"/run/{name}.count")

    @contextmanager
    def running(self):
        """Yields a function that waits until every block was replaced once more."""
        with subprocess.Popen([*LEDGER, "write", self.path, self.progress]) as writer:

            def advance():
                output(*LEDGER, "advance", self.progress, str(writer.pid))

            try:
                advance()
                yield advance
            finally:
                writer.kill()

    def check(self, path=None):
        output(*LEDGER, "check", path or self.path, self.progress.read_text())


def create(driver, name, capability, size=64 * MIB, **fields):
    parameters = {"copies": "1", **fields.pop("parameters", {})}
    wanted = {"capacity_range": {"required_bytes": size}, "volume_capabilities": [capability], "parameters": parameters}
    return Use(driver, driver, driver.CreateVolume(name=name, **wanted, **fields).volume, capability)


def grow(driver, use, size):
    wanted = {"volume_id": use.id, "capacity_range": {"required_bytes": size}}
    assert driver.ControllerExpandVolume(**wanted).node_expansion_required
    assert retried(driver.NodeExpandVolume, **wanted, volume_path=str(use.path)).capacity_bytes == size


def survive(driver, use, load):
    """The volume grows, and the driver and the storage daemon restart, all under load."""
    with load.running() as advance:
        driver.kill()
        advance()
        driver.start()
        # The kubelet repeats these calls.
        use.begin()
        grow(driver, use, 256 * MIB)
        advance()
        output("systemctl", "kill", "--signal=KILL", "levee-stored")
        advance()
    load.check()


def delete(driver, use):
    use.end()
    driver.DeleteVolume(volume_id=use.id)


def file_system(driver, kind):
    use = create(driver, f"{kind}-files", mounted("ext4")).begin()
    device = os.path.realpath(output("findmnt", "--noheadings", "--output=SOURCE", use.path))
    assert device.startswith(f"/dev/{kind}"), device
    (use.path / "ledger").touch()
    load = Load(use.path / "ledger", use.id)
    survive(driver, use, load)
    assert shutil.disk_usage(use.path).total > 200 * MIB
    source = {"volume": {"volume_id": use.id}}
    clone = create(driver, f"{kind}-clone", mounted("ext4"), 256 * MIB, volume_content_source=source).begin()
    load.check(clone.path / "ledger")
    delete(driver, clone)
    use.end()
    use.begin()
    load.check()
    delete(driver, use)


def device(driver, kind):
    is_shared = kind == "iscsi"
    capability = block("MULTI_NODE_MULTI_WRITER") if is_shared else block()
    use = create(driver, f"{kind}-block", capability, parameters={"mode": "iscsi"} if is_shared else {}).begin()
    number = use.path.stat().st_rdev
    name = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve().name
    assert name.startswith("sd" if is_shared else kind), name
    load = Load(use.path, use.id)
    survive(driver, use, load)
    assert int(output("blockdev", "--getsize64", use.path)) == 256 * MIB
    use.end()
    use.begin()
    load.check()
    delete(driver, use)


def main(kind):
    environment = dict(os.environ) if kind == "iscsi" else {**os.environ, "LEVEE_MAP_BACKEND": kind}
    driver = Plugin(kind, ["levee", "csi", f"--map-cgroup={CGROUP}/maps"], environment)
    if kind != "iscsi":
        file_system(driver, kind)
    device(driver, kind)
    driver.kill()
    assert output("levee", "--json", "mapped") == "[]"
    assert not list(Path("/sys/class/iscsi_session").glob("*"))


main(*sys.argv[1:])
