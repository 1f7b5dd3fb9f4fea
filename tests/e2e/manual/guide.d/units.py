#!/usr/bin/env python3
"""Replaces systemd on the simulated hosts: the service manager, `systemctl` and `journalctl`, depending on the name of this file.

It reads the units of the package and honours their user, groups, directories, limits, environment, `Type=notify` and `Restart=always`.
Sandboxing options such as `ProtectSystem=` have no effect.
"""

import contextlib
import json
import os
import resource
import shlex
import signal
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

UNITS = Path("/usr/lib/systemd/system")
WANTED = Path("/etc/systemd/system/multi-user.target.wants")
JOURNAL = Path("/var/log/journal")
SOCKET = "/run/units"
# systemd waits forever for levee-stored; here, this counts as a failure.
READY_S = 30
LIMITS = {"LimitNOFILE": resource.RLIMIT_NOFILE, "LimitMEMLOCK": resource.RLIMIT_MEMLOCK, "LimitCORE": resource.RLIMIT_CORE}


class Refused(Exception):
    """An error message of systemctl."""


class Unit:
    def __init__(self, name):
        self.name = name
        self.lock = threading.RLock()
        self.process = self.supervisor = None
        self.wanted = False
        self.options = []

    def read(self):
        path = UNITS / f"{self.name}.service"
        if not path.exists():
            raise Refused(f"Unit {self.name}.service could not be found.")
        lines = [line.strip() for line in path.read_text(encoding="utf-8").splitlines()]
        self.options = [tuple(line.split("=", 1)) for line in lines if "=" in line and not line.startswith("#")]

    def all(self, key):
        return [value for name, value in self.options if name == key]

    def get(self, key, default=""):
        return (self.all(key) or [default])[-1]

    def is_active(self):
        return self.process is not None and self.process.poll() is None

    def start(self):
        with self.lock:
            if self.wanted:
                return
            self.read()
            if not all(Path(path).exists() for path in self.all("ConditionPathExists")):
                return
            self.wanted = True
            ready = threading.Event()
            self.supervisor = threading.Thread(target=self.supervise, args=(ready,), daemon=True)
            self.supervisor.start()
            if not ready.wait(READY_S):
                raise Refused(f"{self.name}.service has not become ready within {READY_S} s:\n{tail(self.name, 20)}")

    def supervise(self, ready):
        """Runs the service, and restarts it until it is stopped."""
        while self.wanted:
            try:
                self.run(ready)
            except (OSError, subprocess.SubprocessError) as e:
                self.log(f"cannot be started: {e}")
            if self.wanted and self.get("Restart") != "always":
                self.wanted = False
            if self.wanted:
                time.sleep(float(self.get("RestartSec", "0.1")))

    def run(self, ready):
        user, group = self.get("User", "root"), self.get("Group", "root")
        groups = ",".join(self.all("SupplementaryGroups"))
        rights = ["setpriv", f"--reuid={user}", f"--regid={group}", f"--groups={groups}" if groups else "--clear-groups", "--no-new-privs"]
        self.make_folders(user, group)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as told, open(JOURNAL / self.name, "ab") as log:
            address = Path(f"/run/notify-{self.name}")
            address.unlink(missing_ok=True)
            told.bind(str(address))
            address.chmod(0o666)
            environment = {"PATH": "/usr/sbin:/usr/bin", **self.environment()}
            if self.get("Type") == "notify":
                environment["NOTIFY_SOCKET"] = str(address)
            self.process = subprocess.Popen(
                rights + shlex.split(self.get("ExecStart")), stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, cwd="/",
                umask=int(self.get("UMask", "0022"), 8), start_new_session=True, preexec_fn=self.limit)
            told.settimeout(0.1)
            # Read every message: a full socket would block the service.
            while self.is_active():
                try:
                    said = told.recv(4096)
                except TimeoutError:
                    said = b""
                if self.get("Type") != "notify" or b"READY=1" in said:
                    ready.set()
            code = self.process.wait()
        self.log(f"Main process exited, status={code}")

    def limit(self):
        for key, limit in LIMITS.items():
            value = self.get(key)
            if value:
                number = resource.RLIM_INFINITY if value == "infinity" else int(value)
                # Some containers may not raise limits.
                with contextlib.suppress(ValueError):
                    resource.setrlimit(limit, (number, number))

    def environment(self):
        found = {}
        for name in self.all("EnvironmentFile"):
            path = Path(name.removeprefix("-"))
            if path.exists():
                lines = path.read_text(encoding="utf-8").splitlines()
                found |= dict(line.split("=", 1) for line in lines if "=" in line and not line.startswith("#"))
        return found

    def make_folders(self, user, group):
        for key, top in (("StateDirectory", "/var/lib"), ("RuntimeDirectory", "/run")):
            for name in self.all(key):
                folder = Path(top) / name
                folder.mkdir(parents=True, exist_ok=True)
                folder.chmod(int(self.get(f"{key}Mode", "0755"), 8))
                subprocess.run(["chown", "-R", f"{user}:{group}", folder], check=True)

    def log(self, line):
        with open(JOURNAL / self.name, "a", encoding="utf-8") as log:
            log.write(f"{self.name}.service: {line}\n")

    def stop(self):
        with self.lock:
            self.wanted = False
            if self.is_active():
                self.process.terminate()
                try:
                    self.process.wait(float(self.get("TimeoutStopSec", "90")))
                except subprocess.TimeoutExpired:
                    self.log("State 'stop-sigterm' timed out. Killing.")
                    os.killpg(self.process.pid, signal.SIGKILL)
            if self.supervisor:
                self.supervisor.join()


class Manager:
    """Executes the commands of `systemctl`."""

    def __init__(self):
        self.units = {}

    def unit(self, name):
        name = name.removesuffix(".service")
        return self.units.setdefault(name, Unit(name))

    def do(self, words):
        options = {word for word in words if word.startswith("-")}
        verb, *names = [word for word in words if not word.startswith("-")]
        if verb == "daemon-reload":
            return 0, ""
        units = [self.unit(name) for name in names]
        if verb == "is-active":
            active = all(unit.is_active() for unit in units)
            return (0 if active else 3), "" if options & {"--quiet", "-q"} else ("active\n" if active else "inactive\n")
        if verb == "status":
            return (0 if all(unit.is_active() for unit in units) else 3), "".join(map(status, units))
        act = {"start": self.start, "stop": Unit.stop, "restart": self.restart, "enable": self.enable, "disable": self.disable}.get(verb)
        if not act or not units:
            raise Refused(f"tests/e2e/manual/guide.d/units.py does not support: systemctl {' '.join(words)}")
        for unit in units:
            act(unit)
            if "--now" in options:
                {"enable": self.start, "disable": Unit.stop}[verb](unit)
        return 0, ""

    def start(self, unit):
        unit.start()

    def restart(self, unit):
        unit.stop()
        unit.start()

    def enable(self, unit):
        unit.read()
        WANTED.mkdir(parents=True, exist_ok=True)
        link = WANTED / f"{unit.name}.service"
        link.unlink(missing_ok=True)
        link.symlink_to(UNITS / link.name)

    def disable(self, unit):
        (WANTED / f"{unit.name}.service").unlink(missing_ok=True)

    def boot(self):
        """Starts the enabled services of the package only: the overlay shows those of this machine too."""
        for link in sorted(WANTED.glob("levee-*.service")):
            threading.Thread(target=self.unit(link.stem).start, daemon=True).start()


def status(unit):
    state = "active (running)" if unit.is_active() else "inactive (dead)"
    return f"{unit.name}.service\n     Active: {state}\n\n{tail(unit.name, 10)}"


def tail(name, lines):
    path = JOURNAL / name.removesuffix(".service")
    text = path.read_text(encoding="utf-8", errors="replace") if path.exists() else ""
    return "".join(line + "\n" for line in text.splitlines()[-lines:]) or "-- No entries --\n"


def init():
    manager = Manager()
    JOURNAL.mkdir(parents=True, exist_ok=True)
    # The scripts of the package test for this directory.
    Path("/run/systemd/system").mkdir(parents=True)
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        listener.bind(SOCKET)
        listener.listen()
        manager.boot()
        while True:
            threading.Thread(target=answer, args=(manager, listener.accept()[0]), daemon=True).start()


def answer(manager, connection):
    with connection, connection.makefile("rw", encoding="utf-8") as stream:
        try:
            code, text = manager.do(json.loads(stream.readline()))
        except Refused as e:
            code, text = 1, f"{e}\n"
        stream.write(json.dumps([code, text]))


def systemctl(words):
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.connect(SOCKET)
        with connection.makefile("rw", encoding="utf-8") as stream:
            stream.write(json.dumps(words) + "\n")
            stream.flush()
            code, text = json.loads(stream.read())
    print(text, end="", file=sys.stderr if code == 1 else sys.stdout)
    return code


def journalctl(words):
    """Supports `-u UNIT` and `-n LINES`."""
    after = dict(zip(words, words[1:]))
    print(tail(after.get("-u", "kernel"), int(after.get("-n", 1000))), end="")
    return 0


NAME = Path(sys.argv[0]).name
sys.exit(init() if NAME == "init" else {"systemctl": systemctl, "journalctl": journalctl}[NAME](sys.argv[1:]))
