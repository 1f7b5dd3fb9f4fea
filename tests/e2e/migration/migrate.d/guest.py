"""guest.py BIN CLUSTER [--bench|--fast] [ROUNDS]: the guest's part of tests/e2e/migration/migrate-test.

After each migration, the QEMU on the node that has the volume must go on, and the other must get no write through.
"""

import itertools
import json
import random
import re
import signal
import subprocess
import sys
import time
from datetime import datetime
from pathlib import Path

from qemu import Qemu, wait

BIN, CLUSTER = map(Path, sys.argv[1:3])
MAX_PAUSE_MS = 50
VICTIMS = ["source daemon", "target daemon", "leader", "source QEMU", "target QEMU"]
# During the copy a victim is back before the switch-over. At the other moments it stays away until QEMU is done.
MOMENTS = ["copy", "last pass", "stop", "arrival"]
NO_FAULT = ("nobody", "arrival")
FAULTS = [NO_FAULT, *itertools.product(VICTIMS, MOMENTS), ("migration", "copy"), ("migration", "stop"),
          ("target QEMU", "first writes")]
FEW_FAULTS = [("source daemon", "copy"), ("source daemon", "last pass"), ("target QEMU", "stop"),
              ("target daemon", "arrival")]


def levee(*words):
    done = subprocess.run([BIN / "levee", "--dir", CLUSTER, "--yes", "--json", *words], capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"levee {' '.join(words)}: {done.stderr}{done.stdout}")
    return json.loads(done.stdout)


def boot(node, *earlier):
    """A new guest checks every block, and must find all writes that earlier ones have reported."""
    guest = Qemu(CLUSTER / "files", node, levee("volume", "attach", "vm", "--node", node)["socket"], incoming=False)
    guest.progress(1)
    for counts in (counts for qemu in earlier for counts in qemu.counts()):
        if any(found < acknowledged for found, acknowledged in zip(guest.counts()[0], counts)):
            sys.exit(f"writes are lost: {counts} were acknowledged, but the volume has {guest.counts()[0]}")
    return guest


class Migration:
    def __init__(self, source, victim, moment):
        node = "node-2" if source.node == "node-1" else "node-1"
        disk = levee("volume", "migrate", "vm", "--to", node)["socket"]
        self.source, self.target = source, Qemu(CLUSTER / "files", node, disk, incoming=True)
        self.victim, self.moment = victim, moment
        self.daemon = {"source daemon": source.node, "target daemon": node}.get(victim)
        if victim == "leader":
            self.daemon = f"meta-{levee('meta', 'list')['leader']}"

    def reach(self, moment):
        if moment != self.moment:
            return
        time.sleep(random.uniform(0, 0.01))
        if self.daemon:
            levee("down", "--kill", self.daemon)
        elif self.victim == "migration":
            self.source.ask("migrate_cancel")
        elif self.victim != "nobody":
            (self.source if self.victim == "source QEMU" else self.target).kill()
        if self.daemon and moment == "copy":
            levee("up", "--detach", self.daemon)
            self.source.progress(5)

    def status(self, *awaited):
        def look():
            status = self.source.ask("query-migrate")["status"]
            return status in ("completed", "failed", "cancelled", *awaited) and status
        return wait("QEMU's migration", look)

    def slow_down(self):
        """Lets the first pass end, but not the second, so that the device writes to pages that have been copied."""
        ram = self.source.ask("query-migrate").get("ram", {})
        is_copied = ram.get("dirty-sync-count", 0) > 1
        rate = 4096 if is_copied else (1 << 20) + 2 * ram.get("remaining", 0)
        self.source.ask("migrate-set-parameters", max_bandwidth=rate)
        return is_copied

    def transfer(self):
        """Returns whether QEMU has completed it."""
        ask = self.source.ask
        pauses = {"capability": "pause-before-switchover", "state": self.victim != "nobody"}
        ask("migrate-set-capabilities", capabilities=[pauses])
        ask("migrate-set-parameters", downtime_limit=1)
        ask("migrate", uri=self.target.uri)
        wait("the first pass", self.slow_down)
        if not self.source.runs() and self.moment in MOMENTS[:2]:
            self.moment = "stop"
        self.reach("copy")
        self.reach("last pass")
        ask("migrate-set-parameters", max_bandwidth=1 << 30, downtime_limit=30)
        if self.status("pre-switchover") == "pre-switchover":
            self.reach("stop")
            if self.victim != "migration":
                ask("migrate-continue", state="pre-switchover")
        self.reach("arrival")
        return self.status() == "completed"

    def is_decided(self):
        refusals = (CLUSTER / f"log/{self.target.node}.log").read_text()
        is_refused = re.search(f"memory is incomplete.*process={int(self.target.pid.read_text())}\\b", refusals)
        return is_refused or "migration" not in levee("volume", "show", "vm")

    def run(self):
        """Returns the QEMU that has the guest afterwards, and what has happened."""
        try:
            is_complete = self.transfer()
        except ConnectionError:
            if self.victim != "source QEMU":
                raise
            is_complete = False
        if self.daemon:
            levee("up", "--detach", self.daemon)
        elif self.victim == "nobody" or self.moment == "first writes":
            self.target.progress(1)
            self.reach("first writes")
        if is_complete and self.victim != "target QEMU":
            wait("the target to take or refuse the guest", self.is_decided)
        has_moved = levee("volume", "migrate", "vm", "--cancel")["attachment"]["node_name"] == self.target.node
        winner, loser = (self.target, self.source) if has_moved else (self.source, self.target)
        if self.victim == ("target QEMU" if has_moved else "source QEMU"):
            loser.kill()
            return boot(winner.node, winner, loser), "booted again"
        if self.victim != "source QEMU":
            self.downtime_ms = self.source.ask("query-migrate").get("downtime")
            # If the guest has moved, this is the mistake of running it twice.
            self.source.ask("cont")
        winner.progress()
        self.check_fenced(winner, loser)
        loser.kill()
        return winner, "moved" if has_moved else "stayed"

    @staticmethod
    def check_fenced(winner, loser):
        """Each thread may still see one write that was completed before the guest was stopped."""
        before = loser.counts()
        winner.progress(20)
        if len(before) > 1 and any(now > then + 1 for now, then in zip(loser.counts()[-1], before[-1])):
            sys.exit(f"the guest writes on both nodes: see {loser.log}")

    def hand_over_ms(self):
        """From the guest's start on the target until all chunks are served there."""
        self.target.runs()
        served = re.findall(r"^(\S+) .*served at", (CLUSTER / f"log/{self.target.node}.log").read_text(), re.M)[-1]
        return (datetime.fromisoformat(served).timestamp() - self.target.events["RESUME"]) * 1000


def summary(values):
    return f"median {sorted(values)[len(values) // 2]:.1f} ms, at most {max(values):.1f} ms"


def main(options):
    is_bench, rounds = "--bench" in options, next((int(word) for word in options if word.isdigit()), None)
    faults = [NO_FAULT] if is_bench or "--fast" in options else FAULTS if rounds else FEW_FAULTS
    levee("volume", "create", "vm", "--size", "1G")
    guest, moves, pauses = boot("node-1"), 0, []
    for victim, moment in itertools.cycle(faults) if rounds else faults:
        migration = Migration(guest, victim, moment)
        guest, outcome = migration.run()
        print(f"    {victim} killed at the {migration.moment}: the guest has {outcome}")
        may_stay = "QEMU" in victim or victim == "migration" or (victim, moment) == ("source daemon", "last pass")
        if outcome != "moved" and not may_stay:
            sys.exit("this migration should have succeeded")
        if victim == "nobody":
            pauses.append((migration.hand_over_ms(), migration.downtime_ms))
        moves += outcome == "moved"
        if moves == rounds:
            break
    guest.kill()
    print(f"    {moves} migrations; {sum(boot(guest.node, guest).counts()[0])} writes, all verified")
    if is_bench:
        hand_overs, downtimes = zip(*pauses)
        print(f"    hand-over: {summary(hand_overs)}; QEMU's downtime, with the stop of the ring: {summary(downtimes)}")
        if max(hand_overs) > MAX_PAUSE_MS:
            sys.exit(f"the hand-over should take at most {MAX_PAUSE_MS} ms")


signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
try:
    main(sys.argv[3:])
finally:
    for qemu in Qemu.started:
        qemu.kill()
