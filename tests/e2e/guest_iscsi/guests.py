"""Guests that execute shell commands from their console."""

import json
import os
import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

from framework.console import Console
from framework.paths import ROOT, TARGET

HERE = Path(__file__).parent
IMAGES = TARGET / "guest"
# Ends a guest that has outlived its test.
LIFETIME_S = 4 * 3600
INITIATOR = "iqn.2026-01.com.example:guest"
NETWORK = ("-netdev", "user,id=net,ipv6=off", "-device", "virtio-net-pci,netdev=net,romfile=")
# More requests than fio has in flight, so some of them began after the kill.
RESUMED_REQUESTS = 64
# Enough to write and verify the area of the small requests.
PASS_REQUESTS = 2500


def prepare():
    """Downloads what guests need, so it needs the machine's network."""
    subprocess.run([HERE / "guest-programs"], check=True)


class Guest(Console):
    def kernel_errors(self, device="sd"):
        """Linux reports a failed request as `I/O error, dev sda`, or with another kind of error."""
        return re.findall(rf".*(?:error, dev {device}|OCFS2: ERROR|Call Trace).*", self.run("dmesg"))

    def stop_fio(self):
        """Returns the longest latency in seconds."""
        output = self.run("stop_fio")
        jobs = json.loads(output[output.index("{") :])["jobs"]
        for job in jobs:
            assert job["error"] == 0 and job["read"]["io_bytes"] > 0, job["jobname"]
        print(f"fio verified {sum(job['read']['io_bytes'] for job in jobs) >> 20} MiB")
        return max(job[direction]["lat_ns"]["max"] for job in jobs for direction in ("read", "write")) / 1e9

    def print_logs(self):
        if self.process.poll() is None and not self.pending:
            self.start("tail -n 30 /tmp/*.log; dmesg | tail -n 40")
            print(f"The logs of {self.log.stem}:\n{self.result()[1]}")


def run_on_all(guests, command):
    """Runs a command in all guests at once, and returns their outputs."""
    for guest in guests:
        guest.start(command)
    return [guest.finish() for guest in guests]


@contextmanager
def boot(directory, kind, qemu_options, number=1):
    """Yields a guest with the programs and the functions of `kind`, which is iscsi or ocfs2."""
    fifo, log = directory / f"guest-{number}.fifo", directory / f"guest-{number}.log"
    os.mkfifo(fifo)
    command = [ROOT / "tests/e2e/framework/guest/guest", "--control", fifo, "--limit", str(LIFETIME_S)]
    command += ["--env", f"NUMBER={number}", "--file", f"{HERE}/guest.d/{kind}.sh:/functions.sh"]
    for tree in IMAGES / "scsi", IMAGES / "programs" / kind:
        for file in filter(Path.is_file, tree.rglob("*")):
            command += ["--file", f"{file}:/{file.relative_to(tree)}"]
    for option in qemu_options:
        command += ["--qemu", option]
    command.append(HERE / "guest.d/shell.sh")
    with (
        open(fifo, "r+b", buffering=0) as console,
        open(log, "w") as output,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output) as process,
    ):
        guest = Guest(process, console, log)
        try:
            yield guest
        except Exception:
            guest.print_logs()
            raise
        finally:
            process.terminate()
