"""Live migration of a guest, a block device and an NBD client."""

import pytest


@pytest.mark.root
@pytest.mark.guest
@pytest.mark.devices
def test_migration(script):
    script("migrate-test")


@pytest.mark.fast
@pytest.mark.guest
def test_migration_fast(script):
    script("migrate-test", FAST="1")
