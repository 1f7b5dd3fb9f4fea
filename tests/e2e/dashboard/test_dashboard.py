"""The dashboard in a headless browser."""

import pytest


def test_dashboard(script):
    script("dashboard-test")


def test_dashboard_daily(script):
    script("dashboard-test", "--daily")


@pytest.mark.fast
def test_dashboard_fast(script):
    script("dashboard-test", "--fast")
