"""How all parts of the test fail."""


def check(is_so, what):
    if not is_so:
        raise SystemExit(f"dashboard-test: {what}")
