"""Backups to two S3 servers."""

import pytest


@pytest.mark.slow
def test_backup(script):
    script("demo-backup")
    script("demo-backup", SERVER="s3s-fs", STORE_PROFILE="dev")
