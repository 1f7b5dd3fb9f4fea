"""An administrator who causes faults in a cluster, reads `levee doctor`, and pastes its advice."""

import json
import os
import re
import shlex
import shutil
import subprocess
from contextlib import contextmanager

from framework.advice import commands_in, environment, paste
from framework.wait import Pending, wait_until

MIB = 1 << 20


class Admin:
    """`pasted` collects the advised commands that have succeeded."""

    def __init__(self, cluster, pasted):
        self.cluster, self.directory, self.pasted = cluster, cluster.directory, pasted
        self.program = f"levee --dir {shlex.quote(str(self.directory))}"
        self.variables = {}
        self.confirmation = None
        wait_until("the features", lambda: "findings" in str(self.levee("meta list").get("features")))

    def attempt(self, arguments):
        return paste(f"{self.program} {arguments}", self.directory, **self.variables)

    def shell(self, command):
        done = paste(command, self.directory, **self.variables)
        assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout

    def levee(self, *commands):
        """Runs commands that must succeed, and returns the JSON document of the last one."""
        return json.loads([self.shell(f"{self.program} --json {command}") for command in commands][-1])

    @contextmanager
    def background(self, command):
        variables = environment(self.directory)
        with subprocess.Popen(shlex.split(command), cwd=self.directory, env=variables) as process:
            try:
                yield process
            finally:
                process.kill()

    def wait_for_doctor(self, what, find):
        def condition() -> object:
            done = self.attempt("doctor")
            return find(done.stdout) or Pending(done.stdout + done.stderr)

        return wait_until(what, condition, interval_s=0.2)

    def sees(self, pattern, advice=""):
        """Waits for a condition that matches the pattern and contains the advice, and returns its lines."""

        def find(output):
            conditions = re.findall(r"^(?:Note|Problem) .*(?:\n .*)*", output, re.MULTILINE)
            return next((text for text in conditions if re.search(pattern, text) and advice in text), None)

        return self.wait_for_doctor(f"'{pattern}' with '{advice}'", find)

    def sees_end_of(self, pattern):
        # Without a leader, doctor omits all other conditions.
        self.wait_for_doctor(
            f"the end of '{pattern}'", lambda text: text and not re.search(f"no leader|{pattern}", text)
        )

    def sees_all_well(self):
        self.wait_for_doctor("all is well", lambda text: "All is well" in text)

    def paste(self, condition, choice, edit=lambda command: command):
        """Runs the condition's first command that contains `choice`. `edit` fills in what the advice leaves open."""
        command = next((command for command in commands_in(condition) if choice in command), None)
        assert command, f"'{choice}' is not advised: {condition}"
        print(f"{condition}\n$ {edit(command)}")
        output = self.shell(edit(command))
        self.pasted.append(command.replace(self.program.removeprefix("levee"), ""))
        return output

    def run_advice(self, pattern, choice, **options):
        return self.paste(self.sees(pattern, choice), choice, **options)

    def follow(self, pattern, choice, **options):
        """Waits for a condition, runs the advised command, and waits until the condition has ended."""
        self.run_advice(pattern, choice, **options)
        self.sees_end_of(pattern)

    def fill(self, volume, options="", mib=4):
        """Creates a volume with random data, which stays in the file VOLUME.raw."""
        (self.directory / f"{volume}.raw").write_bytes(os.urandom(mib * MIB))
        self.levee(
            f"volume create {volume} --size {mib}M {options}", f"volume import {volume}.raw {volume} --node node-1"
        )

    def check_data(self, volume, original=None, node="node-1"):
        self.levee(f"volume export {volume} exported --format raw --overwrite --node {node}")
        self.shell(f"cmp exported {original or volume}.raw")

    def disk(self, node):
        return next(disk["id"] for disk in self.levee("disk list") if disk["node_name"] == node)

    def back_up_metadata(self):
        self.confirmation = self.levee("meta backup saved")["cluster"][:8]

    def recover_metadata(self, options="--no-added-nodes"):
        """Replaces the state of the only meta server with the backup."""
        url = self.levee("meta list")["items"][0]["url"]
        self.levee("down meta-1 --kill")
        shutil.rmtree(self.directory / "meta-1")
        self.shell(
            f"levee-metad recover --from saved --dir meta-1 --id 1 --url {url} --confirm {self.confirmation} {options}"
        )
        self.levee("up --detach meta-1")
