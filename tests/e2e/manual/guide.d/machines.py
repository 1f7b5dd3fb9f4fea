"""Simulated Debian hosts, with the names, addresses and disks that the pages use.

A host is an overlay over this machine's root file system, with its own process, mount, network and host name namespaces. `apt` installs
the package there without changing this machine. Disks are loop devices. Everything lives in the namespaces of the calling process and
disappears with it.
"""

import grp
import os
import signal
import stat
import subprocess
from pathlib import Path

from framework.commands import succeed
from framework.network import Network
from framework.wait import wait_until
from framework.weakdisk import WeakFolder

HERE = Path(__file__).resolve().parent
# The files are sparse.
DISK_SIZE = 20 << 30
WEAK_SIZE = 2 << 30
DEVICES = ("null", "zero", "full", "random", "urandom", "tty")
# Only a command that hangs takes this long.
COMMAND_S = 60
BOOT_S = 30
# Stops a script at the first command that fails, and prints that command.
# A person would confirm what is deleted.
PROLOGUE = ("levee() { command levee --yes \"$@\"; }; set -eE -o pipefail; "
            "trap 'echo \"guide-test: exit status $? of: $BASH_COMMAND\" >&2' ERR\n")
ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "USER": "root", "TERM": "dumb",
               "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8"}
# The programs that each script of this directory replaces.
REPLACED = {"units.py": ("init", "systemctl", "journalctl"), "remote.py": ("sshd", "ssh", "scp")}
LOGIN = "root/.config/levee/login.json"
SETTINGS = {
    "etc/apt/apt.conf.d/99guide": 'APT::Install-Recommends "false";\nAPT::Color "0";\n',
    "etc/dpkg/dpkg.cfg.d/guide": "force-unsafe-io\n",
    "usr/lib/systemd/system/libvirtd.service": "[Service]\nExecStart=/bin/sleep infinity\n",
}


class Machine:
    def __init__(self, number, lan, folder, images):
        self.name, self.namespace = f"host-{number}", lan.namespace(number)
        self.top, self.images = folder / self.name, images
        self.root = self.top / "root"
        self.power = self.pid = self.weak = None
        self.devices = []
        for part in ("root", "changes", "work"):
            (self.top / part).mkdir(parents=True)
        options = f"lowerdir=/,upperdir={self.top}/changes,workdir={self.top}/work"
        succeed("mount", "-t", "overlay", "-o", options, "none", str(self.root))
        succeed("mount", "-t", "tmpfs", "none", str(self.root / "dev"))
        succeed("mount", "-t", "sysfs", "none", str(self.root / "sys"))
        # Nothing is downloaded, and reading the package lists takes `apt` seconds.
        succeed("mount", "-t", "tmpfs", "none", str(self.root / "var/lib/apt/lists"))
        # Disks that are files need a file system on a disk.
        srv = images / f"{self.name}-srv"
        srv.mkdir()
        succeed("mount", "--bind", str(srv), str(self.root / "srv"))
        self.furnish()

    def furnish(self):
        """Adds devices, the replacements for systemd and SSH, and a user for QEMU."""
        for name in DEVICES:
            self.make_node(name, os.stat(f"/dev/{name}").st_rdev, stat.S_IFCHR, 0o666)
        (self.root / "dev/fd").symlink_to("/proc/self/fd")
        (self.root / "dev/stdin").symlink_to("/proc/self/fd/0")
        (self.root / "dev/ptmx").symlink_to("pts/ptmx")
        (self.root / "dev/pts").mkdir()
        succeed("mount", "-t", "devpts", "-o", "ptmxmode=666", "none", str(self.root / "dev/pts"))
        for path, text in SETTINGS.items():
            (self.root / path).write_text(text, encoding="utf-8")
        for script, names in REPLACED.items():
            for program in (self.root / "usr/bin" / name for name in names):
                program.unlink(missing_ok=True)
                program.write_bytes((HERE / script).read_bytes())
                program.chmod(0o755)
        (self.root / "etc/hostname").write_text(f"{self.name}\n", encoding="utf-8")
        (self.root / LOGIN).unlink(missing_ok=True)
        # Saves the time to index manual pages.
        (self.root / "var/lib/man-db/auto-update").unlink(missing_ok=True)
        succeed("chroot", str(self.root), "sh", "-c", "id libvirt-qemu || useradd --system libvirt-qemu")

    def make_node(self, name, device, kind, mode, group=0):
        path = self.root / "dev" / name
        path.unlink(missing_ok=True)
        os.mknod(path, kind | mode, device)
        os.chmod(path, mode)
        os.chown(path, 0, group)

    def enlarge_last_disk(self):
        loop = os.readlink(f"/proc/self/fd/{self.devices[-1]}")
        os.truncate(succeed("losetup", "--noheadings", "--output", "BACK-FILE", loop).strip(), 2 * DISK_SIZE)
        succeed("losetup", "--set-capacity", loop)

    def plug(self, name, weak=False):
        """Adds a disk as /dev/NAME. `self.weak.fail()` makes a weak one fail."""
        image = self.images / f"{self.name}-{name}-{len(self.devices)}"
        if weak:
            self.weak = WeakFolder(image, WEAK_SIZE)
            image = image / "disk"
        with open(image, "wb") as file:
            file.truncate(DISK_SIZE)
        loop = succeed("losetup", "--find", "--show", "--direct-io=on", str(image)).strip()
        # The kernel removes the device when nobody has it open any more.
        self.devices.append(os.open(loop, os.O_RDONLY))
        succeed("losetup", "--detach", loop)
        self.make_node(name, os.stat(loop).st_rdev, stat.S_IFBLK, 0o660, group=grp.getgrnam("disk").gr_gid)

    def start(self):
        """Boots the host."""
        # The shell is process 1, which has to reap orphans.
        boot = (f"mount -t tmpfs none {self.root}/run && hostname {self.name} && "
                f"exec chroot {self.root} sh -c '/usr/bin/sshd & /usr/bin/init; exit'")
        self.power = subprocess.Popen(
            ["nsenter", f"--net=/run/netns/{self.namespace}", "unshare", "--pid", "--mount", "--uts", "--ipc", "--fork", "--kill-child",
             f"--mount-proc={self.root}/proc", "sh", "-c", boot],
            stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=ENVIRONMENT)
        children = Path(f"/proc/{self.power.pid}/task/{self.power.pid}/children")
        self.pid = wait_until(f"{self.name} to start", lambda: children.read_text(encoding="ascii").split(), BOOT_S)[0]
        for sign in ("run/units", "run/sshd"):
            wait_until(f"{self.name} to boot", (self.inside / sign).exists, BOOT_S)

    @property
    def inside(self):
        return Path(f"/proc/{self.pid}/root")

    def is_on(self):
        return self.power is not None

    def cut_power(self):
        os.kill(int(self.pid), signal.SIGKILL)
        self.power.wait()
        self.power = None

    def wipe(self):
        """Switches the host off and removes configuration and data, but not the package."""
        if self.is_on():
            self.cut_power()
        for pattern in ("etc/levee/*", "var/lib/levee/*", "etc/systemd/system/multi-user.target.wants/levee-*", LOGIN):
            for path in self.root.glob(pattern):
                succeed("rm", "-r", str(path))

    def command(self, script):
        """Runs a script as root; returns its exit status and output."""
        words = ["nsenter", "-t", self.pid, "-m", "-u", "-i", "-n", "-p", "--root", f"--wd={self.inside}/root",
                 "bash", "-c", PROLOGUE + script]
        try:
            done = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                                  errors="replace", env=ENVIRONMENT, timeout=COMMAND_S, check=False)
        except subprocess.TimeoutExpired as e:
            return 124, f"{(e.stdout or b'').decode(errors='replace')}\nguide-test: it has not ended after {COMMAND_S} s"
        return done.returncode, done.stdout


class Machines:
    """host-1, host-2 and so on, with the addresses 10.0.0.1, 10.0.0.2 and so on."""

    def __init__(self, count, folder, images):
        # This namespace has no other network that the addresses could collide with.
        lan = Network(count, "10.0.0")
        self.all = {f"host-{n}": Machine(n, lan, folder, images) for n in range(1, count + 1)}

    def __getitem__(self, name):
        return self.all[name]

    def running(self, configured=""):
        """Hosts that are on, and have this file in /etc/levee."""
        return [name for name, machine in self.all.items()
                if machine.is_on() and (not configured or (machine.root / "etc/levee" / configured).exists())]

    def with_login(self, preferred):
        """A host on which `levee` is logged in: the preferred one if it is, or if none is."""
        return next((name for name in [preferred, *self.running()] if (self[name].root / LOGIN).exists()), preferred)
