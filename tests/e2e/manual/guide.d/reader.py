"""Runs the steps of the pages on the hosts that they name."""

import itertools
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pages
from framework.wait import Failed, Pending, wait_until

OPERATIONS = ("install", "expand", "security", "encryption", "projects", "replace-a-disk", "lose-a-node", "upgrade")
# The story follows only some sections of these.
IN_PART = ("guests",)
PAGES = ("start/quick-start", *(f"operations/{name}" for name in (*OPERATIONS, *IN_PART)))
# The configuration file that each kind of host has.
DAEMONS = {"node": "levee-stored.toml", "meta server": "levee-metad.toml"}
# A check is repeated for this long. One waits for an emulated guest to boot.
CHECK_S = 180


class Reader:
    def __init__(self, folder, verbose):
        self.pages = {name.rsplit("/", 1)[-1]: pages.read(folder / f"{name}.md", f"docs/{name}.md") for name in PAGES}
        self.machines, self.verbose, self.count = None, verbose, 0

    def follow(self, page, section, at="host-1", places=None, **values):
        """Runs a section on the host `at`, unless the page names others. `places` resolves names such as "the new host", and
        `values` replaces placeholders such as ID."""
        steps = [step for step in self.pages[page] if step.section == section]
        if not steps:
            raise Failed(f"{page} has no steps in a section '{section}'")
        begun = time.monotonic()
        for place, group in itertools.groupby(steps, lambda step: step.place):
            group, hosts = list(group), self.hosts(place, at, places or {})
            if place and place.startswith("every"):
                with ThreadPoolExecutor(len(hosts)) as pool:
                    list(pool.map(lambda host, group=group: self.take(group, host, values), hosts))
            else:
                for host in hosts:
                    self.take(group, host, values)
        print(f"{page:15} {section:40} {time.monotonic() - begun:5.1f} s", flush=True)

    def hosts(self, place, at, places):
        if place in places:
            return places[place]
        if place is None:
            return [at]
        if place.startswith("host-"):
            return [place]
        if place.startswith(("each", "every")):
            return self.machines.running(DAEMONS.get(place.split(maxsplit=1)[1], ""))
        raise Failed(f"tests/e2e/manual/guide.d/story.py does not say which host 'on {place}' means")

    def take(self, steps, host, values):
        for step in steps:
            script = step.script
            for name, value in values.items():
                script = re.sub(rf"\b{name}\b", str(value), script)
            if step.is_check:
                wait_until(f"{step}: on {host}, `{script}` succeeds and prints {list(step.words)}",
                           lambda script=script, step=step: self.check(script, step.words, host), CHECK_S, 0.3)
            else:
                code, said = self.run(host, script)
                if code != 0:
                    raise Failed(f"{step}: on {host}, this failed with exit status {code}:\n{script}\n--- it said:\n{said}")
            step.done = True
            self.count += 1

    def run(self, host, script):
        begun = time.monotonic()
        code, said = self.machines[host].command(script)
        if self.verbose:
            print(f"--- {host}, {time.monotonic() - begun:.1f} s, exit status {code}\n{script}\n---\n{said}", flush=True)
        return code, said

    def check(self, script, words, host):
        if re.match("levee (?!init)", script):
            host = self.machines.with_login(host)
        code, said = self.run(host, script)
        return code == 0 and all(word in said for word in words) or Pending(f"exit status {code}\n{said}")

    def all_done(self):
        left = [str(step) for page, steps in self.pages.items() if page not in IN_PART for step in steps if not step.done]
        if left:
            raise Failed("these steps were never run; add them to tests/e2e/manual/guide.d/story.py:\n" + "\n".join(left))
