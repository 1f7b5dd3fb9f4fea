"""Backups to an S3 server. `make backup-faults` uses a second one, which checks signatures."""

import pytest


@pytest.mark.slow
def test_backup(script):
    script("demo-backup")


@pytest.mark.fast
def test_backup_fast(script):
    script("demo-backup", FAST="1")
