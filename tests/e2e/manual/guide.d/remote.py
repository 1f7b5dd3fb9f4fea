#!/usr/bin/env python3
"""Replaces `sshd`, `ssh HOST COMMAND` and `scp [-r] PATH HOST:` on the simulated hosts, depending on its file name.

Nobody is authenticated, because nothing outside of the test reaches the hosts' network.
"""

import shlex
import socket
import subprocess
import sys
from pathlib import Path

PORT = 22


def sshd():
    """A request is a line with the command, then its input. The answer is a line with the status, then the output."""
    with socket.create_server(("", PORT)) as listener:
        Path("/run/sshd").mkdir()
        while True:
            with listener.accept()[0] as connection, connection.makefile("rb") as request:
                done = subprocess.run(["bash", "-c", request.readline()], input=request.read(), cwd="/root",
                                      stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
                connection.sendall(b"%d\n%s" % (done.returncode, done.stdout))


def call(host, command, data):
    with socket.create_connection((host.removeprefix("root@").replace("host-", "10.0.0."), PORT)) as connection:
        connection.sendall(command.encode() + b"\n" + data)
        connection.shutdown(socket.SHUT_WR)
        with connection.makefile("rb") as answer:
            code = int(answer.readline())
            sys.stdout.buffer.write(answer.read())
    return code


def ssh(host, *words):
    return call(host, " ".join(words), sys.stdin.buffer.read())


def scp(*words):
    source, (host, directory) = Path(words[-2]), words[-1].split(":")
    archive = subprocess.check_output(["tar", "-c", "-C", source.parent, source.name])
    return call(host, shlex.join(["tar", "-x", "-C", directory or "."]), archive)


sys.exit({"sshd": sshd, "ssh": ssh, "scp": scp}[Path(sys.argv[0]).name](*sys.argv[1:]))
