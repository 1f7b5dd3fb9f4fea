"""Repositories in buckets with S3 Object Lock, on moto. It lets a test shorten retentions, in place of waiting."""

import base64
import hashlib
import http.client
import http.server
import os
import re
import socket
import subprocess
import threading
import urllib.request
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta

import pytest
from framework.commands import succeed
from framework.disks import content_of, refusal, store
from framework.paths import ROOT, TARGET
from framework.wait import wait_until

MIB = 1 << 20
REPOSITORY = ("--repository", "s3://locked/levee")
DEFAULT_RETENTION = """<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>
<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>8</Days></DefaultRetention></Rule></ObjectLockConfiguration>"""
INSTALL = """. tools/dev/lib.sh
(flock 7 && python_tools "$TARGET/s3-venv" tests/e2e/framework/s3/requirements.txt) 7>"$TARGET/s3-server.lock"
"""


class Bucket:
    def __init__(self, url):
        self.url = url

    def request(self, method, path, body="", **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        headers["Authorization"] = "AWS4-HMAC-SHA256 Credential=test/20260101/us-east-1/s3/aws4_request"
        body = body.encode() if isinstance(body, str) else body
        headers["Content-MD5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
        headers["Content-Type"] = "application/xml"
        request = urllib.request.Request(self.url + path, body or None, headers, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return response.headers, response.read().decode()

    def keys(self, *directories):
        listings = (self.request("GET", f"?list-type=2&prefix=levee/{name}")[1] for name in directories)
        return {key for listing in listings for key in re.findall("<Key>(.*?)</Key>", listing)}

    def until(self, key):
        return datetime.fromisoformat(self.request("HEAD", f"/{key}")[0]["x-amz-object-lock-retain-until-date"])

    def retain(self, keys, days):
        until = (datetime.now(UTC) + timedelta(days)).strftime("%Y-%m-%dT%H:%M:%SZ")
        body = f"<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>{until}</RetainUntilDate></Retention>"
        for key in keys:
            self.request("PUT", f"/{key}?retention", body)


@pytest.fixture
def bucket(reserve_ports, monkeypatch):
    succeed("bash", "-c", INSTALL, cwd=ROOT, timeout=900)
    port = reserve_ports()
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    settings = {"ENDPOINT_URL": f"http://127.0.0.1:{port}", "ACCESS_KEY_ID": "test", "SECRET_ACCESS_KEY": "test"}
    settings |= {"EC2_METADATA_DISABLED": "true", "CONFIG_FILE": os.devnull, "SHARED_CREDENTIALS_FILE": os.devnull}
    for name, value in settings.items():
        monkeypatch.setenv(f"AWS_{name}", value)

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    command = [TARGET / "s3-venv/bin/moto_server", "-H", "127.0.0.1", "-p", str(port)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        try:
            wait_until("moto listens", is_listening)
            locked = Bucket(f"http://127.0.0.1:{port}/locked")
            locked.request("PUT", "", x_amz_bucket_object_lock_enabled="true")
            locked.request("PUT", "?object-lock", DEFAULT_RETENTION)
            yield locked
        finally:
            server.kill()


@contextmanager
def refusing(monkeypatch, refuses):
    """Puts a proxy in front of moto, which refuses the PUT requests that a function of path and headers selects."""
    store = os.environ["AWS_ENDPOINT_URL"].removeprefix("http://")

    class Proxy(http.server.BaseHTTPRequestHandler):
        def forward(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if self.command == "PUT" and refuses(self.path, str(self.headers).lower()):
                return self.send_error(403)
            connection = http.client.HTTPConnection(store)
            connection.request(self.command, self.path, body, dict(self.headers))
            with connection.getresponse() as response, suppress(ConnectionError):
                self.send_response_only(response.status)
                for header in response.getheaders():
                    self.send_header(*header)
                self.end_headers()
                self.wfile.write(response.read())

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy, monkeypatch.context() as patch:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        patch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{proxy.server_port}")
        try:
            yield
        finally:
            proxy.shutdown()


def back_up(one, name, content):
    store(one, "v", content)
    one.levee("snapshot", "create", name)
    one.levee("backup", "create", name, *REPOSITORY)


def clean(one):
    return one.levee("backup", "clean", "--grace", "0s", *REPOSITORY)


def test_object_lock(cluster, bucket):
    one = cluster("--nodes", "1", "--disk-size", "2G")
    assert "protects each backup for 8 days" in one.output("backup", "init", REPOSITORY[1])
    one.levee("volume", "create", "v", "--size", "8M", "--copies", "1")
    shared, first, second = (byte * (4 * MIB) for byte in (b"s", b"1", b"2"))
    back_up(one, "v@1", shared + first)

    # A week later, what the next backup shares must outlast it.
    bucket.retain(bucket.keys(""), 1)
    back_up(one, "v@2", shared + second)
    manifest = bucket.until("levee/backups/v@2.json")
    expiring = {key for key in bucket.keys("data/", "maps/", "levee.json") if bucket.until(key) < manifest}
    assert sorted(key.split("/")[1] for key in expiring) == ["data", "maps"]

    bucket.retain(["levee/backups/v@1.json"], -1)
    assert "Object Lock protects backup v@2 until" in refusal(one, "backup", "delete", "v@1", "v@2", *REPOSITORY)
    hold = ("PUT", "/levee/backups/v@1.json?legal-hold")
    bucket.request(*hold, "<LegalHold><Status>ON</Status></LegalHold>")
    assert "legal hold" in refusal(one, "backup", "delete", "v@1", *REPOSITORY)
    bucket.request(*hold, "<LegalHold><Status>OFF</Status></LegalHold>")
    one.levee("backup", "delete", "v@1", *REPOSITORY)

    objects = bucket.keys("data/", "maps/")
    assert clean(one)["marked_objects"] == 2
    assert (clean(one)["locked_objects"], bucket.keys("data/", "maps/")) == (2, objects)
    bucket.retain(expiring, -1)
    cleaned = clean(one)
    assert (cleaned["objects"], cleaned["keeps_versions"]) == (2, True)
    assert bucket.keys("data/", "maps/", "users/") == objects - expiring

    # An object behind a delete marker is uploaded again, and so is a manifest.
    one.levee("backup", "create", "v@1", *REPOSITORY)
    for name, content in (("1", shared + first), ("2", shared + second)):
        one.levee("backup", "restore", f"v@{name}", f"w{name}", "--copies", "1", *REPOSITORY)
        assert content_of(one, f"w{name}") == content


def test_object_lock_outlasts_keep_rules(cluster, bucket):
    one = cluster("--nodes", "1", "--disk-size", "2G")
    one.levee("backup", "init", REPOSITORY[1])
    one.levee("volume", "create", "v", "--size", "4M", "--copies", "1")
    old = "v@backup-2026-01-01-0000"
    back_up(one, old, b"data" * MIB)

    def run_and_list():
        assert one.levee("backup", "run", "v", "--keep-last", "1", *REPOSITORY)["failed"] == []
        return [backup["name"] for backup in one.levee("backup", "list", *REPOSITORY)]

    kept, newest = run_and_list()
    assert kept == old
    # The next run may be within the same minute, and so have the same name.
    bucket.retain(bucket.keys("backups/"), -1)
    one.levee("backup", "delete", newest, *REPOSITORY)
    assert old not in run_and_list()


def test_object_lock_of_0_4_0(cluster, bucket, tmp_path):
    archive = ROOT / "tests/compatibility/releases/0.4.0/clean.tar.xz"
    succeed("tar", "-xJf", archive, "-C", tmp_path, "bucket", "retentions", "models/back@good", "models/back@bad")
    for key, until in (line.split() for line in (tmp_path / "retentions").read_text().splitlines()):
        retention = {"x_amz_object_lock_mode": "COMPLIANCE", "x_amz_object_lock_retain_until_date": until}
        bucket.request("PUT", f"/{key}", (tmp_path / "bucket" / key).read_bytes(), **retention)

    one = cluster("--nodes", "1", "--disk-size", "2G")
    assert "Object Lock protects backup back@good until 2100" in refusal(
        one, "backup", "delete", "back@good", *REPOSITORY
    )
    objects = bucket.keys("data/", "maps/")
    assert (clean(one)["marked_objects"], bucket.keys("data/", "maps/")) == (0, objects)
    for name in ("good", "bad"):
        one.levee("backup", "restore", f"back@{name}", name, "--copies", "1", *REPOSITORY)
        assert content_of(one, name) == (tmp_path / f"models/back@{name}").read_bytes()


def test_stores_that_refuse_requests(cluster, bucket, monkeypatch):
    one = cluster("--nodes", "1", "--disk-size", "2G")
    one.levee("volume", "create", "v", "--size", "4M", "--copies", "1")
    store(one, "v", b"data" * MIB)
    one.levee("snapshot", "create", "v@1")

    Bucket(bucket.url.replace("locked", "plain")).request("PUT", "")
    with refusing(monkeypatch, lambda _, headers: "content-md5" in headers or "checksum" in headers):
        one.levee("backup", "init", "s3://plain/levee")
        one.levee("backup", "create", "v@1", "--repository", "s3://plain/levee")

    # A backup must not look protected while its data is not.
    one.levee("backup", "init", REPOSITORY[1])
    with refusing(monkeypatch, lambda path, _: "retention" in path):
        assert "s3:PutObjectRetention" in refusal(one, "backup", "create", "v@1", *REPOSITORY)
    assert one.levee("backup", "list", *REPOSITORY) == []
