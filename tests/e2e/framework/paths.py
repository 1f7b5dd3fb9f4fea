"""Where the source tree and the built programs are."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
BIN = Path(os.environ.get("LEVEE_PROGRAMS") or TARGET / "release").resolve()
