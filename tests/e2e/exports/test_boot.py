"""Commands and services that start before the cluster works, as after a boot."""

import os
import select
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack
from pathlib import Path

import pytest
from framework.commands import clean_environment, run
from framework.disks import refusal
from framework.paths import BIN, ROOT
from framework.scripts import started
from framework.wait import wait_until

pytestmark = [pytest.mark.root, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]
NEEDS_LOOP = pytest.mark.skipif(not os.path.exists("/dev/loop-control"), reason="needs loop devices")


@pytest.mark.fast
@pytest.mark.devices
@NEEDS_LOOP
def test_map_at_boot(cluster):
    """The unit starts before the daemons work, and systemd does not repeat a mount whose unit has failed once."""
    own, name = cluster("--nodes", "1", "--disk-size", "1G"), f"boot-{os.getpid()}"
    own.levee("volume", "create", name, "--size", "1M", "--copies", "1")
    own.kill("node-1")
    assert "node-1 on this host is not running" in refusal(own, "map", name, "--timeout", "1s")
    assert "no volume" in refusal(own, "map", f"{name}-mistyped", "--timeout", "5m")
    for options in ["--foreground"], []:
        own.levee("down", "--kill")
        with own.serve("map", name, *options, "--backend", "loop", "--timeout", "5m") as mapping:
            try:
                for daemon in "meta-1", "node-1":
                    with pytest.raises(subprocess.TimeoutExpired):
                        mapping.wait(2)
                    own.levee("up", "--detach", daemon)
                assert f"/dev/levee/{name}".encode() in mapping.stdout.readline()
                own.levee("unmap", name)
            finally:
                mapping.terminate()


@pytest.mark.devices
@NEEDS_LOOP
def test_second_map_keeps_the_log(cluster):
    """`levee unmap` reports lost writes from that log."""
    own, name = cluster("--nodes", "1", "--disk-size", "1G"), f"twice-{os.getpid()}"
    own.levee("volume", "create", name, "--size", "1M", "--copies", "1")
    own.kill("node-1")
    command = BIN / "levee", "--dir", own.directory, "map", name, "--backend", "loop", "--timeout", "5m"
    with ThreadPoolExecutor() as pool:
        maps = [pool.submit(run, *command, env=clean_environment()) for _ in range(4)]
        assert not wait(maps, timeout=2).done
        own.levee("up", "--detach")
    try:
        assert sorted(it.result().returncode == 0 for it in maps) == [False, False, False, True]
        [pid] = [it["pid"] for it in own.levee("mapped") if it["name"] == name]
        assert os.readlink(f"/proc/{pid}/fd/2") == f"/run/levee-map/{name}.log"
    finally:
        own.levee("unmap", name)


def test_attach_outlasts_a_meta_server(cluster):
    own = cluster("--nodes", "3", "--disk-size", "1G")
    own.levee("volume", "create", "v", "--size", "1M")
    own.levee("volume", "attach", "v", "--node", "node-1")
    own.kill("node-1")
    own.kill("meta-1")
    own.levee("up", "--detach", "meta-1")
    with ThreadPoolExecutor() as pool:
        attached = pool.submit(own.levee, "volume", "attach", "v", "--node", "node-1", "--timeout", "5m")
        assert not wait([attached], timeout=2).done, attached.result()
        own.kill("meta-1")
        assert not wait([attached], timeout=3).done, attached.result()
        own.levee("up", "--detach")
        assert attached.result()["node"] == "node-1"


def test_attach_times_out_in_an_outage(cluster):
    own = cluster("--nodes", "3", "--disk-size", "1G")
    own.levee("volume", "create", "v", "--size", "1M")
    own.kill("node-1")
    with ThreadPoolExecutor() as pool:
        refused = pool.submit(refusal, own, "volume", "attach", "v", "--node", "node-1", "--timeout", "15s")
        wait_until("the attachment", lambda: refused.done() or own.levee("volume", "show", "v")["attachment"])
        own.kill("meta-1")
        assert "it stays attached" in refused.result() and "cannot reach" in refused.result()


def test_services_at_boot(cluster):
    """systemd starts containers and guests as soon as these services report that they are ready."""
    own, name = cluster("--nodes", "1", "--disk-size", "1G"), f"boot-{os.getpid()}"
    own.levee("project", "create", name)
    (own.directory / "ca.pem").write_text(own.output("security", "ca", "show"))
    own.levee("down", "--kill")
    levee = [BIN / "levee", "--dir", own.directory]
    cinder_host = [sys.executable, "-B", "-c", "from levee_cinder.host import main; main()", "--node", "node-1"]
    cinder_settings = {
        "PYTHONPATH": ROOT / "tools/integrations/cinder",
        "PATH": f"{BIN}:{os.environ['PATH']}",
        "LEVEE_CLUSTER": f"https://127.0.0.1:{own.port}",
        "LEVEE_PROJECT": name,
        "LEVEE_TOKEN_FILE": own.directory / "admin.token",
        "LEVEE_CA_FILE": own.directory / "ca.pem",
    }
    services = {
        "docker": ([*levee, "docker-plugin", "--name", name], {}),
        "proxmox": ([*levee, "nbd", "--socket", own.directory / "nbd.sock", "--node", "node-1"], {}),
        "cinder": (cinder_host, cinder_settings),
    }
    with ExitStack() as stack:
        stack.callback(Path(f"/run/levee-cinder-{name}-node-1.lock").unlink, missing_ok=True)
        stack.callback(run, "rmdir", f"/run/levee-docker/{name}")
        running = {}
        for service, (command, settings) in services.items():
            systemd = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
            systemd.bind(str(own.directory / service))
            environment = clean_environment() | settings | {"NOTIFY_SOCKET": own.directory / service}
            log = stack.enter_context((own.directory / f"{service}.log").open("w"))
            running[systemd] = stack.enter_context(started(command, env=environment, stderr=log))
        logs = [own.directory / f"{service}.log" for service in services]
        wait_until("the reason in each log", lambda: all("waiting for the meta" in log.read_text() for log in logs))
        for daemon in "meta-1", "node-1":
            assert [it.getsockname() for it in select.select(running, [], [], 3)[0]] == [], f"without {daemon}"
            assert [process.args for process in running.values() if process.poll() is not None] == []
            own.levee("up", "--detach", daemon)
        wait_until("the services", lambda: len(select.select(running, [], [], 0)[0]) == len(running))
        assert {systemd.recv(100).strip() for systemd in running} == {b"READY=1"}
