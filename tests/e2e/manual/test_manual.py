"""The commands of the quick start and the operations guide. tests/e2e/images follows moving-in.md."""

import pytest


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.slow
def test_manual(script):
    script("guide-test")


@pytest.mark.root
@pytest.mark.devices
@pytest.mark.slow
def test_restore_pages(script):
    script("restore-test")
