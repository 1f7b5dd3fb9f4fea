"""A guest keeps writing while daemons are killed."""

import pytest


@pytest.mark.guest
def test_demo(script):
    script("demo", "--quick")
