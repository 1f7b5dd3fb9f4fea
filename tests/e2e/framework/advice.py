"""Finds the commands that `levee` advises, in its output and in its sources, and pastes them into a shell."""

import os
import re

from framework.commands import clean_environment, run
from framework.paths import BIN, ROOT

# Doctor prints only the constant OPEN of this file.
SECURITY = ROOT / "tools/cli/src/commands/security/mod.rs"
# Where the advice of `levee doctor` is written.
SOURCES = [
    *(path for path in (ROOT / "metaserver/leader/src/health").glob("*.rs") if path.name != "tests.rs"),
    ROOT / "metaserver/leader/src/observed/fullness.rs",
    ROOT / "metaserver/leader/src/work/lost_disks.rs",
    ROOT / "common/proto/src/api/recovery.rs",
    ROOT / "metaserver/state/src/machine/volume_users.rs",
    *(ROOT / f"tools/cli/src/commands/{name}.rs" for name in ("doctor", "group")),
    SECURITY,
]


def environment(directory):
    own = {"PATH": f"{BIN}:{os.environ['PATH']}", "LEVEE_YES": "1", "XDG_CONFIG_HOME": str(directory)}
    return clean_environment() | own


def paste(command, directory, **variables):
    return run("bash", "-c", command, cwd=directory, env=environment(directory) | variables)


def commands_in(text):
    return re.findall(r"`(levee(?:-\w+)? [^`]*)`", text)


def templates_in(path):
    """Returns the format string of each command in a Rust file, once for every occurrence."""
    code = "".join(line for line in path.read_text().splitlines(True) if not line.lstrip().startswith("//"))
    if path == SECURITY:
        code = re.search(r'const OPEN:.*?";', code, re.DOTALL)[0]
    return commands_in(re.sub(r"\\\n *", "", code))
