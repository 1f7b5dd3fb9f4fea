"""reconnect.py PORT CERTIFICATES EXPORT: old writes in a TCP client's send buffer do not land after a newer one."""

import socket
import ssl
import sys

from wire import CLIENT_FLAGS, READ, WRITE, error_of, option, option_bytes, request, send

PORT, CERTIFICATES, EXPORT = sys.argv[1:]
BLOCK = 4096
# The server accepts 256, and its receive window holds a few dozen.
WRITES = 700
STARTTLS = 5


def connect():
    plain = socket.create_connection(("127.0.0.1", int(PORT)), timeout=60)
    plain.sendall(CLIENT_FLAGS + option_bytes(STARTTLS))
    assert len(plain.makefile("rb").read(18 + 20)) == 38
    context = ssl.create_default_context(cafile=f"{CERTIFICATES}/ca-cert.pem")
    context.load_cert_chain(f"{CERTIFICATES}/client-cert.pem", f"{CERTIFICATES}/client-key.pem")
    stream = option(context.wrap_socket(plain, server_hostname="localhost").makefile("rwb"), 1, EXPORT.encode())
    assert len(stream.read(10)) == 10
    return stream


def write(block, byte):
    return request(WRITE, block * BLOCK, BLOCK) + byte * BLOCK


old = connect()
for block in reversed(range(WRITES)):
    send(old, write(block, b"o"))
new = connect()
assert error_of(new, write(0, b"n")) == 0
for _ in range(WRITES):
    assert error_of(old, b"") == 0
assert error_of(new, request(READ, 0, BLOCK)) == 0
assert new.read(BLOCK) == b"n" * BLOCK, "an old write has landed after the new one"
