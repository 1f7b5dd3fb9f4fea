"""Live migration of a guest, a block device and an NBD client."""

import pytest


@pytest.mark.root
@pytest.mark.guest
def test_migration(script):
    script("migrate-test")
