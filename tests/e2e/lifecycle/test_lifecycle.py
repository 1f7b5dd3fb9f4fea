"""A cluster of five hosts goes through an operator's life."""

import pytest


@pytest.mark.root
@pytest.mark.slow
def test_walk(script):
    script("walk")
