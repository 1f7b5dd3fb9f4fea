"""Imports unusual and hostile images. Runs in a scratch directory, with `levee` logged in to an empty project."""

import gzip
import hashlib
import json
import os
import shutil
import struct
import subprocess
import tarfile
from pathlib import Path
from tarfile import BLKTYPE, DIRTYPE, FIFOTYPE, LNKTYPE, REGTYPE, SYMTYPE

LAYOUT, OUTSIDE, ROOT = Path("layout"), Path("outside").absolute(), Path("unpacked/root")
LINUX = {"os": "linux", "architecture": "amd64"}
TAG = "org.opencontainers.image.ref.name"


def entry(name, kind=REGTYPE, data=b"", **fields):
    info = tarfile.TarInfo(str(name))
    for key, value in {"type": kind, "size": len(data), **fields}.items():
        setattr(info, key, value)
    return info.tobuf() + data + bytes(-len(data) % 512)


def link(name, target, kind=SYMTYPE):
    return entry(name, kind, linkname=str(target))


def files(names):
    return b"".join(map(entry, names.split()))


def digest(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


def path_of(descriptor):
    return LAYOUT / "blobs" / descriptor["digest"].replace(":", "/")


def blob(content):
    data = content if isinstance(content, bytes) else json.dumps(content).encode()
    descriptor = {"digest": digest(data), "size": len(data)}
    path_of(descriptor).parent.mkdir(parents=True, exist_ok=True)
    path_of(descriptor).write_bytes(data)
    return descriptor


def image(*layers, pack=bytes, **config):
    config = {**LINUX, "rootfs": {"diff_ids": list(map(digest, layers))}, **config}
    return blob({"config": blob(config), "layers": [blob(pack(layer)) for layer in layers]})


def zstd(data):
    return subprocess.check_output(["zstd", "-1"], input=data)


def levee(*args):
    return json.loads(subprocess.check_output(["levee", "--json", "--yes", *args]))


def attempt(manifests, options=()):
    (LAYOUT / "index.json").write_text(json.dumps({"manifests": manifests}))
    command = ["levee", "image", "import-oci", LAYOUT, "odd", "--size", "16M", *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    shutil.rmtree(LAYOUT)
    found = [(path.name, path.read_text(), path.stat().st_nlink) for path in OUTSIDE.iterdir()]
    assert found == [("victim", "intact", 1)], found
    return done


def refused(words, *manifests, options=()):
    done = attempt(manifests, options)
    assert done.returncode == 1 and words in done.stderr and done.stderr[:-1].isprintable(), (words, done)


def damaged_layouts():
    layer = entry("file", data=b"genuine")
    for words, replace in [
        ("does not match", lambda path: path.write_bytes(layer.replace(b"genuine", b"forgery"))),
        ("bytes instead of", lambda path: path.write_bytes(layer[:-1])),
        ("not in the layout", lambda path: path.symlink_to(OUTSIDE / "victim")),
        ("not a regular file", os.mkfifo),
    ]:
        manifest, path = image(layer), path_of(blob(layer))
        path.unlink()
        replace(path)
        refused(words, manifest)
    manifest = image(layer)
    path_of(manifest).write_text(path_of(manifest).read_text().replace(" ", "\t"))
    refused("does not match", manifest)
    refused("does not match", image(layer, pack=gzip.compress, rootfs={"diff_ids": [digest(b"")]}))
    refused("different layers", image(layer, rootfs={"diff_ids": []}))
    refused("malformed", {**image(layer), "digest": "sha256:../../../outside/victim"})
    refused("linux/amd64", image(layer, architecture="arm64"))
    refused("--ref", image(layer), image())
    refused("has no image", {**image(layer), "annotations": {TAG: digest(b"")}}, options=["--ref", digest(b"")])
    refused("document has more", image(layer, padding=" " * (5 << 20)))


def hostile_layers():
    for words, layer in [
        ("'..'", entry("../\x1b[2J")),
        ("'..'", link("hard", "../image.json", LNKTYPE)),
        ("file of the image", link("hard", OUTSIDE / "victim", LNKTYPE)),
        ("file of the image", link("up", "..") + link("hard", "up/image.json", LNKTYPE)),
        ("parent", link("out", OUTSIDE) + entry("out/victim")),
        ("parent", link("loop", "loop") + entry("loop/file")),
        ("root must be", link(".", OUTSIDE)),
        ("names no file", entry("dir/.wh...")),
        ("out of range", entry("file", uid=1 << 32, mode=0o4755)),
        ("ends within", entry("file", size=1 << 20)),
        ("not a valid tar", b"\x1b" * 1024),
        ("block of zeros", entry("a") + bytes(512) + entry("b")),
        ("ends within", entry(".wh.a", size=1 << 20)),
        ("deep", entry("d/" * 200 + "file")),
        ("too large", entry("file", pax_headers={"comment": " " * (2 << 20)})),
        ("--size", entry("bomb", data=bytes(20 << 20))),
        ("--size", bytes(70 << 20)),
        ("--size", b"".join(map(entry, range(5000)))),
    ]:
        refused(words, image(layer, pack=zstd))


def unusual_layers():
    # This capability's value contains a newline.
    kept = {"security.capability": struct.pack("<5I", 0x2000001, 0x0A, 0, 0, 0).decode(), "user.note": "kept"}
    attributes = {f"SCHILY.xattr.{key}": value for key, value in {**kept, "trusted.note": "dropped"}.items()}
    lower = [
        files("t/gone/file t/opaque/old t/opaque/sub/old t/both t/real/file t/to-link/file t/to-dir"),
        entry("t/secret", data=b"deleted secret"),
        link("t/via", "/t/real") + link("t/was-link", "real") + link("over", OUTSIDE / "victim"),
        entry(OUTSIDE, DIRTYPE) + link("out", OUTSIDE) + link("up", "../../.."),
    ]
    upper = [
        files("t/.wh.gone t/.wh.secret t/.wh.missing t/opaque/sub/new t/opaque/.wh..wh..opq t/both t/.wh.both"),
        entry("t/was-link", DIRTYPE) + files("t/was-link/.wh..wh..opq t/via/new"),
        link("t/to-link", "real") + entry("t/to-link/.wh.file"),
        entry("t/to-dir", DIRTYPE, mtime=1234) + entry("t/to-dir/pipe", FIFOTYPE) + entry("t/disk", BLKTYPE),
        files("out/.wh.victim out/new over up/image.json"),
        entry("x" * 200, uid=3_000_000, gid=7, mode=0o4750, pax_headers=attributes) + link("hard", "x" * 200, LNKTYPE),
    ]
    ours = image(b"".join(lower), b"".join(upper), pack=gzip.compress, config={"Cmd": ["run"]})
    index = blob({"manifests": [{**image(), "platform": {**LINUX, "os": "unknown"}}, {**ours, "platform": LINUX}]})
    done = attempt([image(), {**index, "annotations": {TAG: "v2"}}], ["--ref", "v2"])
    assert done.returncode == 0, done
    mounted = levee("image", "mount", "odd", ROOT)
    assert mounted["config"] == {"Cmd": ["run"]}
    found = sorted(subprocess.check_output(["find", ROOT / "t", "-printf", "%P "], text=True).split())
    expected = "both opaque opaque/sub opaque/sub/new real real/file real/new to-dir to-dir/pipe to-link via was-link"
    assert found == expected.split(), found
    assert Path(f"{ROOT}{OUTSIDE}/new").exists() and (ROOT / "image.json").exists()
    assert (ROOT / "t/to-dir").stat().st_mtime == 1234
    hard, status = ROOT / "hard", (ROOT / "hard").stat()
    assert (status.st_uid, status.st_gid, status.st_mode, status.st_nlink) == (3_000_000, 7, 0o104750, 2), status
    assert {name: os.getxattr(hard, name).decode() for name in os.listxattr(hard)} == kept
    assert b"deleted secret" not in Path("/dev/levee", mounted["volume"]).read_bytes()
    levee("image", "delete", "odd")
    levee("unmount", ROOT)


def patched(member, at, field):
    """The same member with other bytes in its header."""
    header = bytearray(member[:512])
    header[at : at + len(field)], header[148:156] = field, b" " * 8
    header[148:156] = b"%06o\0 " % sum(header)
    return bytes(header) + member[512:]


def lenient_layers():
    """What Go's tar reader accepts."""
    Path("holes").mkdir()
    with open("holes/file", "wb") as file:
        for part in range(30):
            os.pwrite(file.fileno(), b"part %d" % part, part << 16)
        file.truncate(3 << 20)
    formats = [["--format=gnu"]] + [["--format=pax", f"--sparse-version={it}"] for it in ("0.0", "0.1", "1.0")]
    tar = ["tar", "-C", "holes", "-c", "--sparse", "file"]
    sparse = [subprocess.check_output([*tar, *how, f"--transform=s,file,sparse-{n},"]) for n, how in enumerate(formats)]
    odd = [
        patched(entry("blank", data=b"blank"), 100, b" " * 24),
        patched(entry("no-size"), 124, bytes(24)),
        patched(entry("binary-id"), 108, b"\x80\0\0\0\0\x30\0\0"),
        patched(entry("directory", DIRTYPE), 124, b"%011o" % 4096),
        patched(entry("old-directory/", DIRTYPE), 156, b"\0"),
        entry("sized", size=0, pax_headers={"size": "5", "uid": ""}) + b"sized".ljust(512, b"\0"),
        entry(".wh..wh.aufs") + entry(".wh..wh.plnk/12.34", data=b"tool") + link("tool", ".wh..wh.plnk/12.34", LNKTYPE),
        entry("null", BLKTYPE) + link("null-too", "null", LNKTYPE),
        entry("plain", mode=0o644, pax_headers={"mode": "2541", "GNU.sparse.name": "other"}),
        patched(patched(entry("prefixed", data=b"prefixed"), 257, b"ustar  \0"), 345, b"directory"),
        entry("unpadded", data=b"unpadded")[: 512 + 8],
    ]
    done = attempt([image(*sparse, b"".join(odd))])
    assert done.returncode == 0, done
    levee("image", "mount", "odd", ROOT)
    assert all((ROOT / f"sparse-{n}").read_bytes() == Path("holes/file").read_bytes() for n in range(len(formats)))
    assert all((ROOT / name).read_text() == name for name in ("blank", "sized", "tool", "unpadded"))
    assert (ROOT / "binary-id").stat().st_uid == 0x300000 and (ROOT / "old-directory").is_dir()
    assert (ROOT / "plain").stat().st_mode == 0o100644 and (ROOT / "directory/prefixed").exists()
    assert (ROOT / "no-size").is_file() and not list(ROOT.glob(".wh.*"))
    levee("image", "delete", "odd")
    levee("unmount", ROOT)


OUTSIDE.mkdir()
(OUTSIDE / "victim").write_text("intact")
damaged_layouts()
hostile_layers()
assert levee("volume", "list") == levee("image", "list") == []
unusual_layers()
lenient_layers()
