"""Imports from each format, from URLs and from pipes."""

import json
import re
import signal
import ssl
import subprocess
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from framework.wait import TIMEOUT_S, wait_until

MIB = 1 << 20
# File names, with the arguments of `qemu-img convert -O`.
FORMATS = {
    "sparse.raw": "raw",
    "plain.qcow2": "qcow2",
    "packed.qcow2": "qcow2 -c",
    "sparse.vmdk": "vmdk",
    "stream.vmdk": "vmdk -o subformat=streamOptimized",
    "flat.vmdk": "vmdk -o subformat=monolithicFlat",
    "split.vmdk": "vmdk -o subformat=twoGbMaxExtentSparse",
    "splitflat.vmdk": "vmdk -o subformat=twoGbMaxExtentFlat",
    "dynamic.vhdx": "vhdx",
    "fixed.vhdx": "vhdx -o subformat=fixed",
    "dynamic.vdi": "vdi",
    "static.vdi": "vdi -o static=on",
}


def make(site, *names):
    for name in names:
        site.shell(f"qemu-img convert -f raw -O {FORMATS[name]} disk.raw {name}")


def make_ova(site):
    make(site, "stream.vmdk")
    site.shell("touch a.ovf && qemu-img create -f vmdk boot.vmdk 1M && tar -cf a.ova a.ovf boot.vmdk stream.vmdk")


def make_certificates(site):
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 1"
    signed = "-CA ca-cert.pem -CAkey ca-key.pem -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1"
    site.shell(f"{new} -subj /CN=ca -keyout ca-key.pem -out ca-cert.pem")
    for side in ("server", "client"):
        site.shell(f"{new} {signed} -subj /CN={side} -keyout {side}-key.pem -out {side}-cert.pem")


@pytest.mark.fast
def test_import_creates_the_volume(site):
    make_ova(site)
    site.refuses("volume import a.ova vm", "--disk: 1 (boot.vmdk), 2 (stream.vmdk)")
    told = site.imports("a.ova --disk 2 --copies 2 --encrypt", "vm")
    volume = site.levee("volume", "show", "vm")
    assert (told["format"], volume["copies"], bool(volume["encryption"])) == ("vmdk", 2, True)


def test_import_formats(site):
    for number, name in enumerate(FORMATS):
        make(site, name)
        told = site.imports(name, f"v{number}")
        assert told["format"] == name.split(".")[1]
    exported = json.loads(site.run("--json volume export v0 out.qcow2").stdout)
    assert (exported["data"], exported["crc32c"]) == (told["data"], told["crc32c"])
    site.run("image import stream.vmdk golden")
    assert site.run("image export golden -").stdout == site.disk
    assert site.levee("image", "list")[0]["image"]["format"] == "vmdk"


def test_import_refusals(site):
    make(site, "plain.qcow2", "stream.vmdk", "packed.qcow2")
    site.levee("type", "create", "gold")
    site.imports("plain.qcow2 --type gold", "vm")
    site.run("volume import plain.qcow2 vm --type gold --copies 3 --overwrite")
    site.refuses("volume import plain.qcow2 vm --encrypt --overwrite", "does not match --encrypt")
    site.refuses("volume import plain.qcow2 new --size 1M", "more than the 1048576 bytes of --size")
    site.levee("volume", "create", "small", "--size", "24572K")
    site.refuses("volume import plain.qcow2 small", "it has 25161728 bytes, and the disk needs 25165824")
    for name in ("plain.qcow2", "stream.vmdk"):
        site.shell(f"truncate -s -100000 {name}")
        for command in (
            f"volume import {name} new",
            f"image import {name} new",
            f"volume import {name} vm --overwrite",
        ):
            site.refuses(command, "truncated")
    assert site.run("volume export vm -").stdout == site.disk
    # Damage within the data shows only during the copy.
    site.shell("seq 500000 >text && qemu-img convert -c -O qcow2 text packed.qcow2")
    site.shell("dd if=disk.raw of=packed.qcow2 bs=4k seek=100 count=1 conv=notrunc")
    site.refuses("volume import packed.qcow2 new", "volume 'new' was not created")
    make(site, "dynamic.vdi")
    site.environment["PATH"] = str(site.temporary)
    site.refuses("volume import dynamic.vdi new", "qemu-utils")


def test_import_from_a_pipe(site):
    site.imports("- --size 24M", "piped", input=site.disk)
    make(site, "dynamic.vhdx")
    with open(site.directory / "dynamic.vhdx", "rb") as file:
        site.imports("-", "redirected", stdin=file)
    site.refuses("volume import - vm", "needs --size", 2, input=site.disk)
    site.refuses("volume import - vm --size 24M", "only a raw disk", input=b"vhdxfile" + bytes(MIB))
    site.refuses("image import - vm --size 24M", "truncated", input=site.disk[:-1])
    said = site.run("volume import - vm --size 24M", 1, input=site.disk[:-1]).stderr
    assert b"ends after 25165823 of 25165824 bytes" in said
    assert "import unfinished" in site.volumes()["vm"]
    wait_until("the reason", lambda: b"is incomplete" in site.run("volume export vm out.raw", 1).stderr)
    site.run("volume import - vm --size 24M", input=site.disk)
    assert site.run("volume export vm -").stdout == site.disk
    # A sender that hangs does not keep the command from ending.
    with site.background("volume import - hung --size 24M", stdin=subprocess.PIPE) as process:
        process.stdin.write(site.disk[: 4 * MIB])
        process.stdin.flush()
        process.send_signal(signal.SIGINT)
        assert process.wait(TIMEOUT_S) == 1 and b"interrupted" in process.stderr.read()
    assert "import unfinished" in site.volumes()["hung"]


class Files(BaseHTTPRequestHandler):
    """Serves /MODE/FILE. The mode selects a fault."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def handle(self):
        with suppress(ConnectionError, ssl.SSLError):
            super().handle()

    def respond(self, status, body=b"", headers=(), sent=None):
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body[:sent])
        self.close_connection = sent is not None

    def do_GET(self):
        _, mode, name = self.path.split("?")[0].split("/")
        path = self.server.directory / name
        if not path.exists():
            return self.respond(404)
        if mode == "moved":
            return self.respond(302, headers={"Location": f"/private/{name}"})
        if mode == "signing":
            return self.respond(302, headers={"Location": f"/signed/{name}?{self.server.requests + 2}"})
        if mode == "mirror-retired" and "=0-" not in self.headers["Range"]:
            return self.respond(302, headers={"Location": f"/mirror-new/{name}?{self.server.requests + 99}"})
        if mode == "mirror-versions" and self.path.endswith("?99999") and "=0-" not in self.headers["Range"]:
            return self.respond(302, headers={"Location": f"/{mode}/{name}?88888"})
        if mode == "roaming":
            limit = self.server.requests + 2
            return self.respond(302, headers={"Location": f"/mirror-{limit}/{name}?{limit}"})
        if mode.startswith(("signed", "mirror")) and self.server.requests >= int(self.path.split("?")[1]):
            return self.respond(403)
        if mode == "busy" and self.server.requests % 100 in range(2, 7):
            self.server.requests += 1
            return self.respond(503)
        if mode == "private" and "Authorization" not in self.headers:
            return self.respond(401)
        body = path.read_bytes()
        if mode in ("whole", "cut"):
            return self.respond(200, body, sent=len(body) // 2 if mode == "cut" else None)
        first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
        last = min(last, len(body) - 1)
        if mode == "careless" and first:
            return self.respond(200, body, {"ETag": '"0"'})
        self.server.requests += 1
        headers = {"Content-Range": f"bytes {first}-{last}/{len(body)}"}
        if not mode.startswith(("signed", "mirror")):
            headers["ETag"] = '"1"' if mode == "changing" and first > MIB else '"0"'
        is_dropped = mode == "flaky" and self.server.requests % 3 == 0
        return self.respond(206, body[first : last + 1], headers, 1000 if is_dropped else None)


@contextmanager
def web_server(site, tls=False):
    with ThreadingHTTPServer(("127.0.0.1", 0), Files) as server:
        server.directory, server.requests = site.directory, 0
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(site.directory / "server-cert.pem", site.directory / "server-key.pem")
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_import_over_http(site):
    make_ova(site)
    make(site, "packed.qcow2", "dynamic.vhdx", "flat.vmdk")
    site.shell("qemu-img create -f qcow2 -F raw -b $PWD/disk.raw top.qcow2 && head -c 2M stream.vmdk >short.vmdk")
    with web_server(site) as host:
        paths = ["ok/packed.qcow2", "ok/dynamic.vhdx", "ok/a.ova --disk 2", "flaky/disk.raw", "whole/disk.raw"]
        paths = ["busy/disk.raw", "signing/disk.raw", *paths]
        for number, path in enumerate(paths):
            site.imports(f"http://{host}/{path}", f"v{number}")
        told = site.imports(f"http://me:secret@{host}/moved/stream.vmdk?signature=secret", "private")
        assert told["file"] == f"http://{host}/moved/stream.vmdk"
        for path, words in {
            "ok/none": "404 Not Found",
            "ok/short.vmdk": "truncated",
            "ok/flat.vmdk --allow-backing": "names other files",
            "ok/top.qcow2 --allow-backing": "has a backing file",
            "whole/packed.qcow2": "without range requests",
            "changing/disk.raw": "has changed on the server",
            "changing/stream.vmdk": "has changed on the server",
            "careless/disk.raw": "another range",
            "roaming/disk.raw": "redirects to another file",
            "mirror-versions/disk.raw?99999": "redirects to another file",
            "mirror-retired/disk.raw?99999": "redirects to another file",
        }.items():
            site.refuses(f"volume import http://{host}/{path} new", words)
        site.run(f"volume import http://{host}/cut/disk.raw cut", 1)
        assert "import unfinished" in site.volumes()["cut"]
    make_certificates(site)
    with web_server(site, tls=True) as host:
        site.refuses(f"volume import https://{host}/ok/packed.qcow2 new", "certificate")
        site.environment["SSL_CERT_FILE"] = str(site.directory / "ca-cert.pem")
        site.imports(f"https://{host}/ok/packed.qcow2", "secure")


@contextmanager
def nbd_server(site, options):
    """It ends after its first client."""
    ready = site.directory / "qemu-nbd.pid"
    ready.unlink(missing_ok=True)
    command = ["qemu-nbd", "--read-only", f"--pid-file={ready}", *options.split(), "plain.qcow2"]
    with subprocess.Popen(command, cwd=site.directory) as server:
        try:
            wait_until("qemu-nbd", ready.exists)
            yield
        finally:
            server.kill()


def test_import_over_nbd(site, reserve_ports):
    make(site, "plain.qcow2")
    make_certificates(site)
    port, directory = reserve_ports(), site.directory
    tcp = f"--bind 127.0.0.1 --port {port} --export-name plain.qcow2"
    with nbd_server(site, tcp):
        site.refuses(f"volume import nbd://127.0.0.1:{port}/none new", "not present")
        site.imports(f"nbd://127.0.0.1:{port}/plain.qcow2", "tcp")
    site.refuses(f"volume import nbd://127.0.0.1:{port}/plain.qcow2 new", "refused")
    with nbd_server(site, f"--socket {directory}/nbd --format raw"):
        assert site.imports("nbd+unix:///?socket=nbd", "undecoded")["format"] == "qcow2"
    with nbd_server(site, f"{tcp} --object tls-creds-x509,id=tls,endpoint=server,dir={directory} --tls-creds tls"):
        site.imports(f"nbds://127.0.0.1:{port}/plain.qcow2?tls-certificates={directory}", "secure")
