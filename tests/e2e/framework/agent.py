"""A mock of the QEMU guest agent, which can fail and hang."""

import json
import socketserver
import threading
from contextlib import contextmanager, suppress
from pathlib import Path

from framework.wait import wait_until

FREEZE, THAW = "guest-fsfreeze-freeze", "guest-fsfreeze-thaw"


class Agent(socketserver.UnixStreamServer):
    """Serves one client and one request at a time, as QEMU and qemu-ga do."""

    def __init__(self, path):
        super().__init__(str(path), Session)
        self.path, self.is_frozen, self.calls = path, False, []
        # By command: what runs before it, and how many more times it fails.
        self.before, self.failures = {}, {}

    def execute(self, command):
        self.calls.append(command)
        self.before.get(command, lambda: None)()
        was_frozen, fails = self.is_frozen, self.failures.get(command, 0) > 0
        # The worst case: a freeze has an effect even if it fails.
        self.is_frozen = command == FREEZE or (was_frozen and (command != THAW or fails))
        if fails:
            self.failures[command] -= 1
            return {"error": {"class": "GenericError", "desc": "the hook has failed"}}
        return {"return": {FREEZE: 1, THAW: int(was_frozen)}.get(command, "frozen" if was_frozen else "thawed")}

    def wait_thawed(self):
        wait_until("the thaw", lambda: THAW in self.calls and not self.is_frozen)
        wait_until("the keeper's end", lambda: not keepers(self.path))


class Session(socketserver.StreamRequestHandler):
    def handle(self):
        with suppress(ConnectionError):
            for line in self.rfile:
                request = json.loads(line.lstrip(b"\xff"))
                if request["execute"] == "guest-sync-delimited":
                    # After what an earlier client has left unread.
                    self.wfile.write(b'{"return": 1}\n{"ret\xff{"return": %d}\n' % request["arguments"]["id"])
                else:
                    self.wfile.write(json.dumps(self.server.execute(request["execute"])).encode() + b"\n")


def keepers(socket):
    def is_keeper(process):
        with suppress(OSError):
            return f"--keeper\0--agent={socket}\0" in (process / "cmdline").read_text(errors="replace")

    return [process for process in Path("/proc").glob("[0-9]*") if is_keeper(process)]


@contextmanager
def serving(path):
    with Agent(path) as agent:
        threading.Thread(target=agent.serve_forever, daemon=True).start()
        try:
            yield agent
        finally:
            path.unlink()
            agent.shutdown()
