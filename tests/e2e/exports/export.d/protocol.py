"""protocol.py SOCKET PORT TLS_URI LEVEE...: what the NBD servers of tests/e2e/exports/nbd-test tell good and bad clients."""

import subprocess
import sys
import time
from errno import EINVAL, ENOSPC, EPERM

import nbd
from wire import READ, RESIZE, WRITE, error_of, greeted, opened, option, reply, request, send

SOCKET, PORT, TLS_URI, *LEVEE = sys.argv[1:]
BLOCK, SIZE = 4096, 8 << 30
DATA = b"x" * BLOCK
ERROR = 1 << 31
CAN_RESIZE = 1 << 9
HOLE = nbd.STATE_HOLE | nbd.STATE_ZERO
TCP = ("127.0.0.1", int(PORT))


def levee(command):
    return subprocess.check_output(LEVEE + command.split())


def connect(name, context="base:allocation", structured=True):
    handle = nbd.NBD()
    handle.set_strict_mode(0)
    handle.set_uri_allow_local_file(True)
    handle.set_request_structured_replies(structured)
    handle.add_meta_context(context)
    handle.connect_uri(name if name == TLS_URI else f"nbd+unix:///{name}?socket={SOCKET}")
    return handle


def fails(errno, call, *args):
    try:
        call(*args)
    except nbd.Error as error:
        assert errno in (None, error.errno), error
    else:
        raise AssertionError(f"{call.__name__} has succeeded")


def status(handle, length, offset, flags=0):
    found = []
    handle.block_status(length, offset, lambda _context, _offset, extents, _error: found.extend(extents), flags)
    return found


def connections_see_each_others_writes():
    one, other = connect("wide"), connect("wide", structured=False)
    assert one.can_multi_conn() and one.can_fua()
    assert status(one, BLOCK, SIZE - BLOCK) == [BLOCK, HOLE]
    other.pwrite(DATA, SIZE - BLOCK)
    assert status(one, BLOCK, SIZE - BLOCK) == [BLOCK, 0]
    assert one.pread(32 << 20, SIZE - (32 << 20)).lstrip(b"\0") == other.pread(BLOCK, SIZE - BLOCK) == DATA
    one.zero(200 << 20, SIZE - (200 << 20))
    assert other.pread(BLOCK, SIZE - BLOCK) == bytes(BLOCK)


def bad_requests_fail_alone():
    for structured in (True, False):
        handle = connect("wide", structured=structured)
        for length, offset in [(BLOCK, SIZE), (BLOCK, 2**64 - 512), (1, 0), (512, 1), (33 << 20, 0)]:
            fails("EINVAL", handle.pread, length, offset)
        fails("ENOSPC", handle.pwrite, DATA, SIZE)
        fails("EINVAL", handle.cache, BLOCK, 0)
        handle.flush()
    fails("EINVAL", status, connect("wide"), BLOCK, 0, 1 << 5)
    for name in ["", "missing", "wide@missing", "wide%3Fproject=shop", "..%2Fnodes"]:
        fails("ENOENT", connect, name)


def bad_framing_is_refused():
    stream = greeted(SOCKET)
    for number in (3, 5, 6, 7, 8, 9, 10):
        for data in (b"\xff" * 9, b"\0\0\0\4wide\xff\xff\xff\xff"):
            assert reply(option(stream, number, data)) == ERROR + 3
    assert reply(option(stream, 999)) == ERROR + 1
    assert option(stream, 1, b"wide").read(10)[:8] == SIZE.to_bytes(8, "big")
    assert send(stream, request(WRITE, 0, 2**32 - 512)).read() == b""
    assert send(greeted(SOCKET), b"IHAVEOPT" + b"\xff" * 8).read() == b""


def growth_is_seen():
    old, deadline = connect("wide"), time.time() + 60
    levee("volume resize wide --size 9G")
    while connect("wide").get_size() == SIZE:
        assert time.time() < deadline
        time.sleep(0.1)
    assert old.pread(BLOCK, SIZE) == bytes(BLOCK)


def bitmaps_show_changes():
    volume = connect("wide")
    volume.pwrite(DATA * 4, 0)
    levee("snapshot create wide@a")
    volume.pwrite(DATA, BLOCK)
    levee("snapshot create wide@b")
    volume.trim(BLOCK, 2 * BLOCK)
    snapshot = connect("wide@b", "qemu:dirty-bitmap:a")
    assert status(snapshot, 4 * BLOCK, 0) == [BLOCK, 0, BLOCK, 1, 2 * BLOCK, 0]
    assert status(snapshot, 4 * BLOCK, BLOCK + 512, nbd.CMD_FLAG_REQ_ONE) == [BLOCK - 512, 1]
    assert status(connect("wide", "qemu:dirty-bitmap:a"), 4 * BLOCK, 0) == [BLOCK, 0, 2 * BLOCK, 1, BLOCK, 0]
    fails("EPERM", snapshot.pwrite, DATA, 0)


def holes_are_exact():
    assert status(connect("wide@b"), 5 * BLOCK, 0) == [4 * BLOCK, 0, BLOCK, HOLE]
    assert status(connect("wide"), 4 * BLOCK, 0) == [2 * BLOCK, 0, BLOCK, HOLE, BLOCK, 0]
    levee("volume create heir --from wide@b")
    clone = connect("heir")
    clone.trim(BLOCK, 0)
    clone.pwrite(DATA, 4 * BLOCK)
    clone.pwrite(DATA, 3 << 30)
    assert status(clone, 2 << 30, 2 << 30)[:4] == [1 << 30, HOLE, BLOCK, 0]
    assert status(clone, 6 * BLOCK, 0) == [BLOCK, HOLE, 4 * BLOCK, 0, BLOCK, HOLE]


def queries_for_holes_do_not_flood_the_audit_log():
    assert not any(word in levee("audit --json") for word in (b"wide/diff", b"data-map"))


def clients_enlarge_volumes():
    stream, size, flags = opened(SOCKET, b"wide")
    assert flags & CAN_RESIZE
    for wanted, error in [(size - BLOCK, EPERM), (size + 512, EINVAL), (2**63, ENOSPC), (size, 0), (size + BLOCK, 0)]:
        assert error_of(stream, request(RESIZE, wanted, 0)) == error, wanted
    assert error_of(stream, request(WRITE, size, BLOCK) + DATA) == 0
    assert error_of(stream, request(READ, size + BLOCK, BLOCK)) == EINVAL
    assert connect("wide").pread(BLOCK, size) == DATA
    stream, size, flags = opened(SOCKET, b"wide@b")
    assert not flags & CAN_RESIZE and error_of(stream, request(RESIZE, 2 * size, 0)) == EPERM


def strangers_get_nothing():
    """Returns one who stays silent."""
    stream = greeted(TCP)
    for number in (3, 6, 7, 8, 9, 10):
        assert reply(option(stream, number)) == ERROR + 5
    assert option(stream, 1, b"till").read() == b""
    flood = [greeted(TCP) for _ in range(300)]
    clients = [connect(TLS_URI) for _ in range(3)]
    fails(None, connect, TLS_URI)
    assert status(clients[0], BLOCK, 0) == [BLOCK, HOLE]
    fails("EPERM", clients[0].trim, BLOCK, 0)
    return flood[-1]


silent = strangers_get_nothing()
levee("volume create wide --size 8G --encrypt")
connections_see_each_others_writes()
bad_requests_fail_alone()
bad_framing_is_refused()
growth_is_seen()
queries_for_holes_do_not_flood_the_audit_log()
bitmaps_show_changes()
holes_are_exact()
clients_enlarge_volumes()
assert silent.read() == b""
