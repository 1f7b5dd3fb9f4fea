"""libiscsi's conformance suite, with two paths of which one is redirected."""

import re
import subprocess
from pathlib import Path

import pytest

SKIPPED = Path(__file__).with_name("skipped.txt")


def reasons_for_skips(output):
    """For each test that has skipped something: `SUITE.TEST: REASON`, once for each reason."""
    found, suite, test = set(), None, None
    for line in output.splitlines():
        suite = re.sub(r"^Suite: ", "", line) if line.startswith("Suite: ") else suite
        test = next(iter(re.findall(r"^  Test: (\S+)", line)), test)
        found |= {f"{suite}.{test}: {reason.strip()}" for reason in re.findall(r"\[SKIPPED\] ?(.*)", line) if suite}
    return found


def summarize(skips):
    by_reason = {}
    for skip in sorted(skips):
        test, reason = skip.split(": ", 1)
        by_reason.setdefault(reason, []).append(test)
    return "".join("\n    ".join([reason, *tests]) + "\n" for reason, tests in sorted(by_reason.items()))


@pytest.mark.slow
def test_iscsi_conformance(site):
    secret = site.directory / "secret"
    first = site.allow("first", "--save-secret", str(secret))
    second = site.allow("second", "--secret-file", str(secret))
    urls = [f"iscsi://user%{secret.read_text()}@{target.portal}/{first['target']}/0" for target in site.targets[:2]]
    skips = set()
    for family in "SCSI", "iSCSI":
        names = ["--initiator-name", first["initiator"], "--initiator-name-2", second["initiator"]]
        command = ["iscsi-test-cu", "--dataloss", "--verbose", "--test", family, *names, *urls]
        done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=1800, cwd=site.directory)
        summary = re.search(r"^ +tests +(\d+) +(\d+) +(\d+) +(\d+)", done.stdout, re.MULTILINE)
        assert summary, done.stdout[-4000:] + done.stderr[-4000:]
        # The suite counts a test that it skips as passed.
        skipped = len({skip.split(": ")[0] for skip in reasons_for_skips(done.stdout)})
        print(f"{family}: {int(summary[3]) - skipped} of {summary[1]} passed, {skipped} skipped wholly or in part")
        failures = [part for part in done.stdout.split("\n  Test: ") if "FAILED" in part]
        assert summary[1] == summary[3], "\n".join(failures)[-8000:]
        skips |= reasons_for_skips(done.stdout)
    listed = "".join(line for line in SKIPPED.read_text().splitlines(keepends=True) if not line.startswith("#"))
    assert summarize(skips) == listed
