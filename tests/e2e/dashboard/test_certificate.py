"""The dashboard's port with the site's own certificate."""

import shutil
from http.client import BadStatusLine
from pathlib import Path

import pytest
from framework import scripts
from framework.api import Api
from framework.commands import run, succeed
from framework.wait import wait_until


def certificate(directory, name):
    files = [directory / f"{name}.pem", directory / f"{name}.key"]
    subject = ["-subj", f"/CN={name}", "-addext", "subjectAltName=DNS:localhost"]
    succeed("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", *subject, "-out", files[0], "-keyout", files[1])
    return files


@pytest.mark.fast
def test_site_certificate(cluster, reserve_ports, tmp_path):
    check_port(cluster, reserve_ports, tmp_path, is_secured=True)


def test_site_certificate_of_an_open_cluster(cluster, reserve_ports, tmp_path):
    check_port(cluster, reserve_ports, tmp_path, is_secured=False)


def check_port(cluster, reserve_ports, tmp_path, is_secured):
    one = cluster("--nodes", "1", "--disk-size", "1G", *([] if is_secured else ["--insecure"]))
    first, renewed = certificate(tmp_path, "first"), certificate(tmp_path, "renewed")
    used, port = [shutil.copy(file, f"{file}.used") for file in first], reserve_ports()
    command = Path(f"/proc/{one.pid('meta-1')}/cmdline").read_text().split("\0")[:-1]
    command += ["--dashboard-listen", f"127.0.0.1:{port}", "--dashboard-certificate", used[0], "--dashboard-key"]
    refused = run(*command, renewed[1], "--check-config")
    assert refused.returncode != 0 and "cannot be used with" in refused.stderr

    token = (one.directory / "admin.token").read_text().strip() if is_secured else None

    def status(trusted, path="/v1/nodes", token=token, scheme="https"):
        return Api(trusted[0], token).get(f"{scheme}://localhost:{port}", path)[0]

    one.kill("meta-1")
    with scripts.started([*command, used[1]]):
        wait_until("the port serves", lambda: status(first) == 200)
        assert (status(first, "/"), status(renewed)) == (200, 0)
        with pytest.raises(BadStatusLine):
            status(first, scheme="http")
        assert status(first, token=None) == (401 if is_secured else 200)
        assert one.levee("node", "list")
        for file, target in zip(renewed, used, strict=True):
            shutil.copy(file, target)
        wait_until("the renewed certificate is used", lambda: status(renewed) == 200)
