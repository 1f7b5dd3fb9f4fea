"""The channels between cores under the weak memory order of aarch64."""

from framework.commands import succeed
from framework.paths import ROOT, TARGET


def test_loom():
    crate = ROOT / "tests/e2e/arm64/loom"
    options = ["--locked", "--tests", "--target-dir", TARGET / "loom"]
    succeed("cargo", "fmt", "--check", cwd=crate)
    succeed("cargo", "clippy", *options, "--", "-D", "warnings", cwd=crate, timeout=1800)
    print(succeed("cargo", "test", *options, cwd=crate, timeout=1800))
