"""Every advised command has a scenario."""

import re
from collections import Counter
from pathlib import Path

import pytest
from advice.table import RUST_TESTS, SCENARIOS
from framework.advice import SOURCES, templates_in
from framework.paths import ROOT


def module(path):
    return path.parent.name if path.name == "mod.rs" else path.stem


@pytest.mark.fast
def test_advice_table():
    advised = Counter((module(path), template) for path in SOURCES for template in templates_in(path))
    listed = Counter((source, template) for source, template, _ in SCENARIOS + RUST_TESTS)
    assert not advised - listed, f"write scenarios, and add them to table.py: {list(advised - listed)}"
    assert not listed - advised, f"remove these rows from table.py: {list(listed - advised)}"

    code = "".join(path.read_text() for path in Path(__file__).parent.glob("test_*.py"))
    assert {name for _, _, name in SCENARIOS} <= set(re.findall(r"^def test_advice_(\w+)\(", code, re.MULTILINE))
    for _, _, (path, name) in RUST_TESTS:
        assert f"#[test]\nfn {name}()" in (ROOT / path).read_text(), f"{path} has no test {name}"
