"""A Debian guest with systemd and disks of its own. It has no network, and sees the source tree as /source."""

import os
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

from framework.commands import succeed
from framework.console import TIMEOUT_S, qemu_console
from framework.paths import ROOT, TARGET

HERE = Path(__file__).parent
IMAGE = TARGET / "guest/debian"
SCRIPTS = "/source/tests/e2e/debian_guest/guest.d"
MEMORY = "3G"
KERNEL_ARGS = (
    "root=/dev/vda console=ttyS0 panic=-1 mitigations=off tsc=reliable no_timer_check audit=0 apparmor=0 "
    "cryptomgr.notests systemd.mask=modprobe@drm.service systemd.mask=ldconfig.service "
    # A periodic tick: with one-shot timers, an emulated CPU that misses one interrupt never runs its timers again.
    "highres=off nohz=off"
)
# What the kernel says about a failed request, a damaged file system or a bug.
KERNEL_ERRORS = "error, dev |Buffer I/O error|EXT4-fs error|XFS .*([Cc]orrupt|[Ss]hut)|BTRFS.* (error|warning)|BUG:"
# Linux and udev look for partitions on a device that is being removed.
PARTITION_SCAN = re.compile(r"dev (nbd|ublkb)\d+, (sector 0 op 0x0:\(READ\)|logical block 0, async page read)")


def accelerator():
    """The small guest finds out whether KVM works here."""
    succeed(ROOT / "tests/e2e/framework/guest/guest", "/dev/null", timeout=TIMEOUT_S)
    return (TARGET / "guest/accel").read_text().strip()


def assert_no_errors(log):
    errors = [line for line in log.splitlines() if re.search(KERNEL_ERRORS, line) and not PARTITION_SCAN.search(line)]
    assert not errors, "\n".join(errors)


class Machine:
    def __init__(self, directory):
        """The guest sees `self.share` as /share, and has an empty disk /dev/disk/by-id/virtio-data."""
        self.directory, self.share, self.running = directory, directory / "share", ExitStack()
        self.share.mkdir()
        succeed(HERE / "image", timeout=1800)
        succeed("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", IMAGE / "root.img", directory / "root.qcow2")
        succeed("truncate", "--size=8G", directory / "data.raw")
        self.accelerator, self.console = accelerator(), None

    def boot(self, **sockets):
        """Each vhost-user socket becomes a disk after the machine's own: /dev/vdc, /dev/vdd and so on."""
        options = f"""
            -machine q35,memory-backend=memory -accel {self.accelerator} -cpu max -smp 2 -m {MEMORY}
            -object memory-backend-memfd,id=memory,size={MEMORY},share=on
            -nodefaults -no-user-config -display none -no-reboot -kernel {IMAGE}/vmlinuz -initrd {IMAGE}/initrd
            -serial file:{self.directory}/kernel.log
            -drive file={self.directory}/root.qcow2,if=none,id=root,cache=unsafe -device virtio-blk-pci,drive=root
            -drive file={self.directory}/data.raw,format=raw,if=none,id=data,cache=unsafe
            -device virtio-blk-pci,drive=data,serial=data
        """.split()
        for tag, path in ("source", ROOT), ("share", self.share):
            options += ["-virtfs", f"local,path={path},mount_tag={tag},security_model=none,readonly=on,multidevs=remap"]
        reconnect = succeed("bash", "-c", '. "$0" && qemu_reconnect_option', ROOT / "tools/dev/lib.sh").strip()
        for name, socket in sockets.items():
            options += ["-chardev", f"socket,id={name},path={socket},{reconnect}"]
            options += ["-device", f"vhost-user-blk-pci,chardev={name},num-queues=2"]
        # With only an equal share beside other tests, systemd and the daemons in an emulated guest time out.
        command = ["nice", "-n", "-8", "qemu-system-x86_64", *options, "-append", KERNEL_ARGS]
        self.console = self.running.enter_context(qemu_console(command, self.directory))
        self.console.finish()

    def start(self, commands):
        """Begins shell commands, which end at the first failure. `finish` waits for them."""
        (self.share / "commands").write_text(commands)
        self.console.start(". /share/commands")

    def finish(self):
        status, output = self.console.result()
        assert status == 0, f"status {status}: {(self.share / 'commands').read_text()}\n{output}"
        return output

    def run(self, commands):
        self.start(commands)
        return self.finish()

    def kernel_log(self):
        """What the last boot has written to /dev/ttyS0."""
        return (self.directory / "kernel.log").read_text(errors="replace")

    def assert_no_kernel_errors(self):
        assert_no_errors(self.run(f"dmesg >/run/dmesg; grep -E '{KERNEL_ERRORS}' /run/dmesg || true"))

    def shut_down(self):
        self.assert_no_kernel_errors()
        self.console.start("systemctl reboot")
        self.console.process.wait(TIMEOUT_S)
        self.running.close()
        # A panic also ends QEMU.
        log = self.kernel_log()
        assert "reboot: Restarting system" in log and "Waiting for process" not in log, log[-6000:]
        assert_no_errors(log)

    def cut_power(self):
        """The guest's memory is lost, but not the writes that have reached its disks."""
        self.console.process.kill()
        self.console.process.wait()
        self.running.close()

    def print_logs(self):
        if self.console and self.console.process.poll() is None and not self.console.pending:
            print(self.console.attempt("journalctl --boot --lines 150 --no-hostname; systemctl --failed")[1])
        elif self.console:
            print(self.kernel_log()[-6000:])


def package(directory, release=None):
    """Builds the package of the programs under test, or that of a release with the release's own script."""
    environment, tree = {**os.environ, "COMPRESSION": "none"}, ROOT
    if release:
        tree = directory / release
        (tree / "target").mkdir(parents=True)
        commit = (ROOT / f"tests/compatibility/releases/{release}/commit").read_text().strip()
        succeed("bash", "-c", 'set -o pipefail; git -C "$0" archive "$1" | tar -xC "$2"', ROOT, commit, tree)
        programs = subprocess.check_output([ROOT / "tools/dev/build-release", release], text=True).strip()
        (tree / "target/release").symlink_to(programs)
        environment |= {"CARGO_TARGET_DIR": str(tree / "target"), "GIT_CEILING_DIRECTORIES": str(directory)}
    return Path(succeed(tree / "packaging/debian/build", directory, env=environment, timeout=TIMEOUT_S).strip()).name
