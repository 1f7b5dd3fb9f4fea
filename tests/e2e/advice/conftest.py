"""The fixture of the scenarios, and the check that each one pastes the commands that the table assigns to it."""

import re

import pytest
from advice.admin import Admin
from advice.table import SCENARIOS

PASTED = pytest.StashKey[list]()


@pytest.fixture
def start(cluster, request):
    """Returns a function that starts a cluster with options of `levee up`, and returns its `Admin`."""
    pasted = request.node.stash.setdefault(PASTED, [])
    return lambda nodes, *options, size="2G": Admin(
        cluster(f"--nodes={nodes}", f"--disk-size={size}", *options), pasted
    )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    result = yield
    for _, template, scenario in SCENARIOS:
        if item.name == f"test_advice_{scenario}":
            pattern = re.sub(r"\{\w*\}", r"\\S+", template.replace("+", r"\+").replace("{option}", r"( --node \S+)?"))
            assert any(re.fullmatch(pattern, command) for command in item.stash[PASTED]), f"`{template}` was not pasted"
    return result
