"""One QEMU whose guest runs verify.c."""

import json
import os
import re
import signal
import socket
import subprocess
from functools import partial
from pathlib import Path

from framework.wait import TIMEOUT_S, wait_until

# Faults have to hit short phases of a migration.
wait = partial(wait_until, interval_s=0.02)


class Qemu:
    started = []

    def __init__(self, work, node, disk, incoming):
        name = work / f"qemu-{len(self.started)}"
        self.node, self.log, self.uri = node, name.with_suffix(".log"), f"unix:{name}.in"
        self.pid, self.events = name.with_suffix(".pid"), {}
        extra = ["-qmp", f"unix:{name}.qmp,server=on,wait=off", "-pidfile", self.pid]
        extra += ["-incoming", self.uri] if incoming else []
        (work / "run.sh").write_text("verify /dev/vda\n")
        words = [Path(__file__).parents[2] / "framework/guest/guest", "--socket", disk, "--memory", "192", "--limit", "1800",
                 "--cpus", "2", "--file", f"{work}/verify:/bin/verify",
                 *(w for word in extra for w in ("--qemu", word))]
        with self.log.open("w") as log:
            self.process = subprocess.Popen([*words, work / "run.sh"], stdout=log, stderr=log)
        self.started.append(self)
        connection = socket.socket(socket.AF_UNIX)
        wait("QEMU to start", lambda: self.check() and connection.connect_ex(f"{name}.qmp") == 0)
        connection.settimeout(TIMEOUT_S)
        self.monitor = connection.makefile("rw")
        self.ask("qmp_capabilities")

    def ask(self, command, **arguments):
        arguments = {name.replace("_", "-"): value for name, value in arguments.items()}
        print(json.dumps({"execute": command, "arguments": arguments}), file=self.monitor, flush=True)
        for answer in map(json.loads, self.monitor):
            if "event" in answer:
                at = answer["timestamp"]
                self.events[answer["event"]] = at["seconds"] + at["microseconds"] / 1e6
            elif "return" in answer:
                return answer["return"]
            elif "error" in answer:
                raise SystemExit(f"{command} has failed: {answer}")
        raise ConnectionError(f"QEMU has ended: {self.log.read_text()[-1000:]}")

    def runs(self):
        try:
            return self.ask("query-status")["running"]
        except ConnectionError:
            return False

    def check(self):
        if self.process.poll() is not None:
            raise SystemExit(f"the guest has ended; {self.log}: {self.log.read_text()[-1000:]}")
        return True

    def counts(self):
        """Each report of the guest's threads about their acknowledged writes."""
        return [list(map(int, line.split())) for line in re.findall(r"@([ \d]+)\.", self.log.read_text())]

    def progress(self, writes=70):
        """Waits for every thread, by default until it has checked all its buffers. A lost request would hang one."""
        before = wait("a report of the guest", lambda: self.check() and self.counts())[-1]
        wait(f"writes in {self.log}", lambda: self.check() and
             all(now >= then + writes for now, then in zip(self.counts()[-1], before)))

    def kill(self):
        if self.process.poll() is None:
            try:
                os.kill(int(self.pid.read_text()), signal.SIGKILL)
            except (FileNotFoundError, ProcessLookupError):
                self.process.terminate()
        self.process.wait()
