"""A guest keeps writing while daemons are killed."""

import pytest


@pytest.mark.guest
def test_demo(script):
    script("demo", "--quick")


@pytest.mark.fast
@pytest.mark.guest
def test_demo_fast(script):
    script("demo", "--fast")
