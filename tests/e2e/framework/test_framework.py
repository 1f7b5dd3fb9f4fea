"""The fixtures themselves."""

import pytest
from framework import scripts


def test_two_clusters(cluster):
    first, second = (cluster("--nodes", "1", "--disk-size", "512M") for _ in range(2))
    first.levee("volume", "create", "disk", "--size", "16M", "--copies", "1")
    assert [volume["name"] for volume in first.levee("volume", "list")] == ["disk"]
    assert second.levee("volume", "list") == []


def test_script_outcomes(capsys):
    def run(text):
        scripts.run(["sh", "-c", text], None)

    run("echo fine")
    with pytest.raises(pytest.skip.Exception, match="needs root"):
        run("echo 'SKIPPED: needs root' >&2")
    with pytest.raises(pytest.fail.Exception, match="status 3"):
        run("echo 'SKIPPED: a part'; exit 3")
    assert capsys.readouterr().out == "fine\nSKIPPED: needs root\nSKIPPED: a part\n"
