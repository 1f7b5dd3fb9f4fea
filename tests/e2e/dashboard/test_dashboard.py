"""The dashboard in a headless browser."""

import pytest


def test_dashboard(script):
    script("dashboard-test")


@pytest.mark.fast
def test_dashboard_fast(script):
    script("dashboard-test", "--fast")
