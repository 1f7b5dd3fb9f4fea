"""The API against its OpenAPI description."""


def test_api(script):
    script("fuzz-api", "30")
