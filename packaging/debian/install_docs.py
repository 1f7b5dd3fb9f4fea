"""install_docs.py DIRECTORY: copies the manual into the package's documentation directory.

The pages of docs/ lie at its top, where the units refer to them. Links are adjusted, and a link to a file that the
package lacks becomes plain text.
"""

import os
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LINK = re.compile(r"(!?)\[([^\]]*)\]\(([^):#\s]+)(#[^)]*)?\)")


def packaged_files() -> dict[Path, Path]:
    """Maps each source file to its path in the documentation directory."""
    docs, packaging = ROOT / "docs", ROOT / "packaging"
    files = {path: path.relative_to(docs) for path in docs.rglob("*") if path.is_file()}
    del files[docs / "SUMMARY.md"]
    files |= {ROOT / name: Path(name) for name in ("README.md", "SECURITY.md")}
    files |= {path: Path("examples", path.name) for path in packaging.glob("*.toml")}
    files |= {path: Path("operations", path.name) for path in (packaging / "monitoring").iterdir()}
    return files


def relink(page: Path, files: dict[Path, Path]) -> str:
    """Returns the page's text, with links that work in the package."""

    def replace(link: re.Match[str]) -> str:
        image, text, target, anchor = link.groups("")
        path = (page.parent / target).resolve()
        if path in files:
            destination = files[path]
        elif path.is_dir() and path.is_relative_to(ROOT / "docs"):
            destination = path.relative_to(ROOT / "docs")
        else:
            return text
        return f"{image}[{text}]({os.path.relpath(destination, files[page].parent)}{anchor})"

    # Every second part is a code block.
    parts = page.read_text(encoding="utf-8").split("```")
    parts[::2] = [LINK.sub(replace, part) for part in parts[::2]]
    return "```".join(parts)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    files = packaged_files()
    for source, name in files.items():
        destination = sys.argv[1] / name
        destination.parent.mkdir(parents=True, exist_ok=True)
        destination.write_bytes(relink(source, files).encode() if source.suffix == ".md" else source.read_bytes())


if __name__ == "__main__":
    main()
