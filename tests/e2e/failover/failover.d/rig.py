"""Four hosts with an NBD server each, and clients that verify what they read. The last host has no disk.

A client runs in its host's network namespace, and cannot see the directories of other hosts, which have their sockets.
"""

import os
import signal
from pathlib import Path

from framework.hosts import Cluster, Daemon
from framework.wait import Failed, wait_until

SCRIPTS = Path(__file__).resolve().parents[2]
PATIENCE_S = 90
# Each pass has another pattern, so that a lost write cannot hide behind the pass before.
FIO = """pass=0; until [ -e "$0/stop" ]; do pass=$((pass + 1))
    fio --name=verify --thread "$@" --rw=randwrite --bsrange=4k-64k --iodepth=16 --offset=16M --size=8M --rate=4M \\
        --verify=pattern --verify_pattern="%o\\"pass $pass\\"" --verify_fatal=1 --verify_state_save=0 || exit; done"""


class Rig(Cluster):
    def __init__(self, folder, programs, network):
        super().__init__(folder, programs, network, hosts=4, metas=3)
        self.clients, self.servers, self.maps = [], {}, []
        self.peers = ["--peer-certificates", folder / "tls"]

    def start(self):
        self.found()
        peers = ",".join(f"{n}={url}" for n, url in enumerate(self.urls(), 1))
        for host in list(self.hosts.values())[:3]:
            host.format("disk", size="5G")
            host.make_meta(host.number, "--peers", peers, repair_after="1h").start()
        self.leader()
        self["h4"].invite("node", "h4")
        addresses = [host.address for host in self.hosts.values()]
        (self.folder / "hosts").write_text("".join(f"{address} storage\n" for address in addresses))
        self.run([SCRIPTS / "exports/export.d/certificates", self.folder / "tls", ",IP:".join(["DNS:storage", *addresses])])
        for name, host in self.hosts.items():
            host.start_stored()
            self.servers[name] = self.spawn(name, f"nbd-{name}", self.bin / "levee", "nbd", *self.peers,
                                            "--listen", f"{host.address}:10809", "--tls-certificates", self.folder / "tls")
        self.recover()

    def spawn(self, node, name, *words):
        mounts = [f"mount -t tmpfs none {host.folder}" for host in self.hosts.values() if host.name != node]
        script = " && ".join([*mounts, f"mount --bind {self.folder}/hosts /etc/hosts", 'exec "$@"'])
        login = [f"PATH={os.environ['PATH']}:/usr/sbin", f"LEVEE_CLUSTER={','.join(self.urls())}",
                 f"LEVEE_TOKEN_FILE={self.init}/admin.token", "RESOLV_MULTI=on"]
        words = ["unshare", "--mount", "sh", "-c", script, "sh", "env", "-i", *login, *words]
        self.clients.append(Daemon(name, self[node].namespace, words, self.log(name)))
        self.clients[-1].start()
        return self.clients[-1]

    def wait(self, what, look):
        def checked():
            for process in self.daemons() + self.clients:
                if process.has_ended():
                    raise Failed(f"{process.name} has ended: {process.log.read_text()[-2000:]}")
            return look()
        return wait_until(what, checked, PATIENCE_S)

    def create(self, name, policy="any"):
        self.levee("volume", "create", name, "--size", "64M", "--failover", policy)

    def map(self, node, name, *options):
        """The process, and its device."""
        self.create(name)
        self.maps.append(self.spawn(node, name, self.bin / "levee", "map", name, "--foreground", *options))
        self.wait(f"{name} to be mapped", lambda: "is mapped at" in self.log(name).read_text())
        return self.maps[-1], os.path.realpath(f"/dev/levee/{name}")

    def served(self):
        """The attachments of the volumes that are served."""
        url = next(host.url() for host in self.metas() if host.meta.running)
        status, page = self.api.get_json(url, "/v1/volumes")
        found = {volume["name"]: volume["attachment"] for volume in page["items"]} if status == 200 else {}
        return {name: at for name, at in found.items() if at and (at["report"] or {}).get("state") == "serving"}

    def wait_on(self, name, *nodes):
        def look():
            at = self.served().get(name)
            return at if at and at["node_name"] in nodes else None
        return self.wait(f"{name} to be served by one of {nodes}", look)

    def freeze(self, daemon):
        daemon.running = False
        daemon.process.send_signal(signal.SIGSTOP)

    def recover(self):
        """Ends all faults."""
        for daemon in self.daemons() + list(self.servers.values()):
            if daemon.process.poll() is None:
                daemon.process.send_signal(signal.SIGCONT)
                daemon.running = True
            elif not daemon.running:
                daemon.start()
        self.wait("all nodes", lambda: [node["state"] for node in self.levee("node", "list")] == ["up"] * 4)

    def end(self):
        """Devices are removed while their volumes can still be flushed."""
        for client in self.maps:
            client.process.terminate()
        for client in self.maps:
            client.process.wait(PATIENCE_S)


class Load:
    """Requests that are checked against a model; with `deep` also those of fio."""

    def __init__(self, rig, name, target, deep):
        self.rig, self.folder = rig, rig.folder / f"load-{name}"
        self.folder.mkdir()
        (self.folder / "restarts").touch()
        model = ["PAUSE=0.005" if deep else "PAUSE=0.05", "/usr/bin/python3", SCRIPTS / "exports/export.d/exercise.py"]
        self.clients = [rig.spawn("h4", f"model-{name}", *model, target, self.folder)]
        self.progress()
        if deep:
            device = ["--ioengine=libaio", "--direct=1", f"--filename={target}"]
            engine = device if target.startswith("/") else ["--ioengine=nbd", f"--uri={target}"]
            self.clients.append(rig.spawn("h4", f"fio-{name}", "sh", "-c", FIO, self.folder, *engine))

    def progress(self):
        (self.folder / "progress").unlink(missing_ok=True)
        self.rig.wait(f"requests of {self.folder.name}", (self.folder / "progress").exists)

    def finish(self):
        (self.folder / "stop").touch()
        for client in self.clients:
            expect_end(client, 0)


def expect_end(client, status, words=""):
    client.running = False
    if client.process.wait(PATIENCE_S) != status or words not in client.log.read_text():
        raise Failed(f"{client.name} has ended with {client.process.returncode}: {client.log.read_text()[-2000:]}")
