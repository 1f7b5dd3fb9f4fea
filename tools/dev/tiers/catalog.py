"""The steps of the two tiers. They are derived from the tree, so a new crate or test needs no entry here."""

import json
import re
import subprocess
from pathlib import Path

from scheduler import Step

CLUSTER_TESTS = "levee-cluster-tests"
# Their tests use neither real time nor the programs.
COMPUTING_CRATES = {f"levee-{name}" for name in ("core", "erasure", "leader", "meta-state", "model", "sim", "tidy")}
# Their tests take longest, so they start first.
LONG_CRATES = {"levee-compatibility-tests", "levee-core", "levee-dataplane", "levee-metaserver"}
FEATURES = Path("docs/internals/feature-tests.md")


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)


def make(target: str, resource: str = "", *subjects: str) -> Step:
    return Step(target, ["make", "--no-print-directory", target], {resource} - {""}, set(subjects))


def rust_step_name(crate: str, module: str = "") -> str:
    if crate == CLUSTER_TESTS:
        return "cluster-" + module.replace("_", "-")
    return "unit-" + crate.removeprefix("levee-")


def nextest(name: str, filterset: str, threads: int, resource: str, *subjects: str) -> Step:
    command = ["tools/dev/unit", "run", "--test-threads", str(threads), "--filterset", filterset]
    return Step(name, command, {resource}, set(subjects))


def crate_steps() -> list[Step]:
    metadata = json.loads(output("cargo", "metadata", "--no-deps", "--format-version", "1"))
    steps = []
    for package in sorted(metadata["packages"], key=lambda package: package["name"] not in LONG_CRATES):
        crate = package["name"]
        if crate != CLUSTER_TESTS:
            directory = Path(package["manifest_path"]).parent.name
            resource = "compute" if crate in COMPUTING_CRATES else "daemons"
            steps.append(nextest(rust_step_name(crate), f"package(={crate})", 2, resource, directory))
    return steps


def cluster_steps() -> list[Step]:
    """One for each module, so that it can be a subject."""
    return [
        nextest(rust_step_name(CLUSTER_TESTS, module), f"package(={CLUSTER_TESTS}) & test(/^{module}::/)", 1, "daemons")
        for module in re.findall(r"^mod (\w+);", Path("tests/cluster/main.rs").read_text(), re.MULTILINE)
    ]


def e2e_tests(marker: str) -> dict[str, str]:
    """Returns the directory of each test that has the marker."""
    listing = output("tests/e2e/run", "--collect-only", "--quiet", "-m", marker)
    found = re.findall(r"(\w+)/\w+\.py::(.+)", listing)
    return {name.removeprefix("test_").replace("_", "-"): directory for directory, name in found}


def e2e_steps(is_full: bool) -> list[Step]:
    marked = {marker: e2e_tests(marker) for marker in ("devices", "guest", "slow")}
    steps = []
    for name, directory in e2e_tests("" if is_full else "fast").items():
        resources = {"daemons"} | {marker for marker in ("devices", "guest") if name in marked[marker]}
        steps.append(Step(f"e2e-{name}", ["tests/e2e/run", "--only", name], resources, {directory}))
    return sorted(steps, key=lambda step: step.name.removeprefix("e2e-") not in marked["slow"])


def all_steps(is_full: bool) -> list[Step]:
    steps = [make("lint-sources", "compute"), *crate_steps(), *e2e_steps(is_full), *cluster_steps()]
    steps.append(make("runner-test", "compute"))
    if is_full:
        steps.append(make("deb-check", "daemons", "package", "packaging"))
        steps += [make("mutants", "compute", "sim", "model"), make("alone", "compute", "packaging")]
        steps.append(make("features-check", "compute", "packaging"))
    # Steps that exclude each other form the longest chains.
    return sorted(steps, key=lambda step: -len(step.resources))


def is_rust(step: Step) -> bool:
    return step.command[0] == "tools/dev/unit"


def preparation(steps: list[Step], is_full: bool) -> list[Step]:
    """What has to be installed and built for the steps, in order."""
    targets = ["format", "unit-build"]
    if any("daemons" in step.resources for step in steps):
        targets += ["deps", "guest-image", "build"] if is_full else ["deps-test", "guest-image"]
    if any(step.name == "mutants" for step in steps):
        targets.append("levee-sim")
    return [make(target) for target in targets]


def rust_tests() -> dict[str, list[str]]:
    """Returns the built tests that the current nextest profile selects, by step."""
    tests: dict[str, list[str]] = {}
    for suite in json.loads(output("tools/dev/unit", "list", "--message-format", "json"))["rust-suites"].values():
        for name, case in suite["testcases"].items():
            if case["filter-match"]["status"] == "matches":
                tests.setdefault(rust_step_name(suite["package-name"], name.split("::")[0]), []).append(name)
    return tests


def missing_feature_tests(table: str, tests: set[str]) -> list[str]:
    """Returns the rows of the table whose last cell names no test, or one that is not among `tests`."""
    rows = [line for line in table.splitlines() if line.startswith("|")][2:]
    return [row for row in rows if not set(re.findall(r"`([^`]+)`", row.split("|")[-2]) or [""]) <= tests]
