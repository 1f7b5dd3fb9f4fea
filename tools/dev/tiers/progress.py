"""Remembers which steps have passed on which sources, so that an unfinished run can resume."""

import hashlib
import os
import subprocess
from collections.abc import Callable
from pathlib import Path

# These environment variables, and all with these prefixes, change what the tests check.
COUNTS = ("KILLS", "LEVEE_SEEDS", "PACKS_MIB", "PROPTEST_CASES", "ROUNDS", "SEEDS")
PARAMETERS = (*COUNTS, "FROM", "MAX_PAUSE_S", "PAUSE_LIMIT_MS", "SEED")
PREFIXES = ("LEVEE_", "NEXTEST_", "PROPTEST_", "PYTEST_")


def digest_of_sources(root: Path) -> str:
    """Covers the parameters, and every file that git does not ignore, committed or not."""
    names = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], cwd=root)
    parameters = sorted(item for item in os.environ.items() if item[0] in PARAMETERS or item[0].startswith(PREFIXES))
    digest = hashlib.sha256(repr(parameters).encode())
    for name in sorted(set(names.split(b"\0"))):
        path = root / os.fsdecode(name)
        if path.is_file():
            digest.update(name + bytes([os.access(path, os.X_OK)]) + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()


class Progress:
    def __init__(self, directory: Path, digest: Callable[[], str]) -> None:
        self.directory = directory
        self.digest = digest
        self.sources = digest()

    def has_passed(self, step: str, on_any_sources: bool = False) -> bool:
        record = self._record(step)
        return record.exists() and (on_any_sources or record.read_text() == self.sources)

    def add(self, step: str) -> None:
        # After an edit during the run, the result holds for neither version.
        self._record(step).write_text(self.sources if self.digest() == self.sources else "mixed")

    def forget(self, step: str) -> None:
        self._record(step).unlink(missing_ok=True)

    def _record(self, step: str) -> Path:
        return self.directory / f"{step}.passed"
