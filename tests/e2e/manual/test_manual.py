"""The commands of the quick start and the operations guide."""

import pytest


@pytest.mark.root
@pytest.mark.slow
def test_manual(script):
    script("guide-test")
