"""A guest's console, which executes each line as a shell command and then prints `@status N`."""

import os
import re
import time
from contextlib import contextmanager

from framework.scripts import started

# Of one command, in an emulated guest that shares its processor with other tests.
TIMEOUT_S = 1800
STATUS = re.compile(r"^@status (\d+)\n", re.MULTILINE)


class Console:
    def __init__(self, process, console, log):
        self.process, self.console, self.log = process, console, log
        # The guest reports the end of its boot like that of a command.
        self.pending = "boot"
        self.consumed = 0

    def start(self, command):
        if self.pending:
            self.finish()
        self.pending = command
        self.console.write(f"{command}\n".encode())

    def has_result(self, within_s=0):
        """Whether `result` would return or fail without waiting."""
        deadline = time.monotonic() + within_s
        while self.process.poll() is None and not STATUS.search(self.log.read_text(errors="replace"), self.consumed):
            if time.monotonic() >= deadline:
                return False
            time.sleep(0.05)
        return True

    def result(self):
        """Waits for the pending command, and returns its status and output."""
        is_over, text = self.has_result(TIMEOUT_S), self.log.read_text(errors="replace")
        assert is_over, f"`{self.pending}` timed out: {text[self.consumed :]}"
        status = STATUS.search(text, self.consumed)
        assert status, f"the guest ended during `{self.pending}`: {text[self.consumed :]}"
        output = text[self.consumed : status.start()].strip()
        self.pending, self.consumed = None, status.end()
        return int(status[1]), output

    def finish(self):
        """Returns the output of the pending command, which must succeed."""
        command = self.pending
        status, output = self.result()
        assert status == 0, f"`{command}` exited with status {status}: {output}"
        return output

    def run(self, command):
        self.start(command)
        return self.finish()

    def attempt(self, command):
        self.start(command)
        return self.result()


@contextmanager
def qemu_console(command, directory):
    """Runs QEMU with one more serial port, which is the console. Its files are in `directory`."""
    fifo, log = directory / "console.in", directory / "console.out"
    fifo.unlink(missing_ok=True)
    os.mkfifo(fifo)
    log.write_text("")
    port = ["-chardev", f"pipe,id=console,path={directory}/console", "-serial", "chardev:console"]
    with fifo.open("r+b", buffering=0) as pipe, started([*command, *port]) as process:
        yield Console(process, pipe, log)
