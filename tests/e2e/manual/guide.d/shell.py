"""shell.py PAGE [SECTION]: prints a section as a script for tests/e2e/framework/page.sh, or lists the sections that have steps."""

import shlex
import sys
from pathlib import Path

import pages


def main(page, section=None):
    steps = pages.read(Path(page), Path(page).name)
    if section is None:
        print(*dict.fromkeys(step.section for step in steps), sep="\n")
        return
    steps = [step for step in steps if step.section == section]
    if not steps:
        sys.exit(f"{page} has no steps in a section '{section}'")
    for step in steps:
        print(shlex.join(["say", f"--- {step}"]))
        print(shlex.join(["verify", step.script, *step.words]) if step.is_check else step.script)


main(*sys.argv[1:])
