"""Extracts the steps of a Markdown page: commands, edits of configuration files, and checks.

- A code block without a language contains commands, which run exactly as printed.
- A `toml` block contains options for the configuration file that the paragraph before it names.
- A paragraph that begins with `Verify:` is a check: a command, and the words that its output must contain.
- A block after a paragraph that ends like "Save this as `FILE`:" is written to that file.
- Other blocks, such as `xml` and `sh`, are not tested.
- A step runs on the hosts that the text of its section named last, as in "On each host" or "on host-2". With "every host", the hosts run
  it at the same time; with "each host", one after the other.
- A check that asks the cluster runs on another host if `levee` is not logged in on that one.
"""

import re
from dataclasses import dataclass

PLACE = re.compile(r"\b[Oo]n ((?:each|every|another|the) (?:\w+ )?(?:host|node|meta server)|host-\d+)\b")
SPAN = re.compile(r"`([^`]+)`")
PROGRAM = re.compile(r"(levee|ls|tail|systemctl|journalctl) ")
SAVE = re.compile(r"\b[Ss]ave [^`.]* as `([^`]+)`:$")
FILE = re.compile(r"`(/etc/levee/[a-z-]+\.toml)`")


@dataclass
class Do:
    """A step: a script, and for a check the words that its output must contain."""
    page: str
    line: int
    section: str
    place: str
    script: str
    words: tuple = ()
    is_check: bool = False
    done: bool = False

    def __str__(self):
        return f"{self.page}:{self.line} ({self.section})"


def read(path, name):
    """The steps of a page, in order."""
    found, paragraph, text, place, section = [], [], "", None, ""
    lines = iter(enumerate([*path.read_text(encoding="utf-8").splitlines(), ""], 1))
    for number, line in lines:
        fence = re.match(r"( *)```(\w*)$", line)
        if paragraph and (fence or not line.strip()):
            text = " ".join(paragraph)
            paragraph = []
            place = (PLACE.findall(text) or [place])[-1]
            found += [Do(name, number - 1, section, place, *check, True) for check in checks(text)]
        if fence:
            block = body(lines, len(fence[1]))
            saved = SAVE.search(text)
            if saved:
                block, text = f"cat >{saved[1]} <<'END_OF_FILE'\n{block}\nEND_OF_FILE", ""
            elif fence[2] == "toml":
                block = edits(text, block)
            if saved or fence[2] in ("", "toml"):
                found.append(Do(name, number + 1, section, place, block))
        elif line.startswith("#"):
            section, place = line.lstrip("# "), None
        elif line.strip():
            paragraph.append(line.strip())
    return found


def body(lines, indent):
    block = []
    for _, line in lines:
        if line.strip() == "```":
            return "\n".join(block)
        block.append(line[indent:])
    raise ValueError("a code block is not closed")


def checks(text):
    """The commands in the first sentence, each with the code spans that follow it."""
    if not text.startswith("Verify:"):
        return []
    commands = []
    for span in SPAN.findall(text.split(". ")[0]):
        if not commands or PROGRAM.match(span):
            commands.append((span, []))
        else:
            commands[-1][1].append(span)
    return [(command, tuple(words)) for command, words in commands]


def edits(text, block):
    """Replaces each option in the file, whether it is commented out or not."""
    path = FILE.findall(text)[-1]
    lines = [(line.split(" = ")[0], line) for line in block.splitlines()]
    return "\n".join(f"sed -i 's|^#\\?{key} = .*|{line}|' {path}; grep -qxF '{line}' {path}" for key, line in lines)
