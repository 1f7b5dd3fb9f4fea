"""The dashboard in a headless browser."""


def test_dashboard(script):
    script("dashboard-test")
