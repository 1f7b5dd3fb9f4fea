"""A UEFI guest boots from a volume."""

import pytest


@pytest.mark.guest
def test_uefi(script):
    script("guest-uefi")
