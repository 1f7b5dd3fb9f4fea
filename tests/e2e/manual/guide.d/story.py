"""The order in which the sections run, and the failures between them."""

import re
import time

from framework.commands import succeed
from framework.wait import Failed, wait_until
from machines import HERE, Machines

# Fills a few chunks.
DATA = "100M"
# Time for the daemons of a removed host to be refused more than once.
REFUSED_S = 3
# The bootable disk of the quick start.
BOOT_DISK = "debian-12.qcow2"
# Sections of the quick start that follow every installation.
FIRST_STEPS = ("Start the daemons", "Log in", "Check the cluster", "Create a volume")


def tell(reader, memory, images, packages, last):
    """Stops after the page `last`, if it is given."""
    story = Story(reader, Machines(5, memory, images), packages, images / BOOT_DISK)
    for chapter in (story.quick_start, story.host_work, story.expand, story.security, story.encryption, story.projects,
                    story.replace_a_disk, story.replace_a_node,
                    story.lose_a_node, story.upgrade, story.install, story.open_cluster):
        chapter()
        if chapter.__name__.replace("_", "-") == last:
            return


class Story:
    def __init__(self, reader, machines, packages, boot_disk):
        self.reader, self.machines, self.packages, self.boot_disk = reader, machines, packages, boot_disk
        self.follow = reader.follow
        reader.machines = machines
        self.sum = None

    def quick_start(self):
        for name in ("host-1", "host-2", "host-3"):
            self.new_host(name)
        succeed("cp", str(self.boot_disk), str(self.machines["host-1"].root / "root"))
        for section in ("Install the package", "Install the configuration", "Format the disks", *FIRST_STEPS, "Boot a guest",
                        "Take a snapshot", "Next steps"):
            self.follow("quick-start", section)
        self.follow("guests", "Socket permissions")
        self.do("host-1", f"head -c {DATA} /dev/urandom >data; levee volume create data --size {DATA}; levee volume import data data")
        self.sum = self.do("host-1", "sha256sum <data")
        self.do("host-1", "levee volume attach data --node host-3")

    def host_work(self):
        """What needs hosts with their own addresses, users and journals."""
        self.do("host-1", "levee volume create local --size 8M")
        # The meta server would pick host-2, which serves no volume.
        self.expect("host-1", "levee volume attach local", "served by host-1")
        self.expect("host-1", "levee volume attach data", "served by host-3")
        self.do("host-1", "useradd --create-home alice; levee token create alice --role viewer >~alice/token")
        qemu = "runuser -u alice -- env -C ~alice -u XDG_CONFIG_HOME HOME=/home/alice levee --token-file token qemu local"
        self.expect("host-1", f"! {qemu}", "`sudo adduser alice levee`")
        self.expect("host-1", f"adduser alice levee; {qemu}", "vhost-user-blk-pci", "emulated without KVM")
        self.do("host-1", "levee volume detach local; levee volume delete local --purge; levee token revoke alice")
        self.expect("host-1", "levee support-bundle b.tar.gz; tar -xzOf b.tar.gz --wildcards '*/index.txt' '*/levee-stored.*'",
                    'name = "host-1"', " INFO ")

    def expand(self):
        new = {"the new host": ["host-4"]}
        self.new_host("host-4")
        self.follow("expand", "Add a node", places=new)
        self.machines["host-1"].plug("sdc")
        self.follow("expand", "Add a disk")
        self.follow("expand", "Set zones and racks")
        self.follow("expand", "Add a meta server", places=new)
        self.follow("expand", "Remove a meta server")
        self.follow("expand", "Remove a node")
        # The same host returns with a new disk.
        self.machines["host-4"].plug("sdb")
        self.follow("expand", "Add a node", places=new)
        self.machines["host-1"].enlarge_last_disk()
        self.follow("expand", "Enlarge a disk")

    def security(self):
        jwks = self.machines["host-1"].top / "jwks.json"
        token = succeed(str(HERE.parents[1] / "framework/oidc-token"), "operator", str(jwks))
        (self.machines["host-1"].root / "root/oidc.token").write_text(token, encoding="ascii")
        for name in self.machines.running():
            succeed("install", "-m", "0644", str(jwks), str(self.machines[name].root / "etc/levee"))
        for section in dict.fromkeys(step.section for step in self.reader.pages["security"]):
            if section != "Secure an open cluster":
                self.follow("security", section)

    def projects(self):
        for section in ("Create a project", "Set quotas", "Export usage", "Delete a project"):
            self.follow("projects", section)

    def encryption(self):
        for section in ("Encrypt a volume", "Rotate a key", "Delete a key"):
            self.follow("encryption", section)

    def replace_a_disk(self):
        self.machines["host-2"].plug("sdc")
        self.machines["host-2"].weak.fail()
        self.follow("replace-a-disk", "Replace a disk", places={"the host": ["host-2"]}, ID=self.disk("host-2", "/dev/sdb"))
        self.follow("replace-a-disk", "Remove a disk", ID=self.disk("host-1", "/dev/sdc"))
        self.follow("replace-a-disk", "Check a disk after read errors", ID=self.disk("host-2", "/dev/sdc"))

    def replace_a_node(self):
        self.new_host("host-5")
        self.do("host-5", "apt install ./levee_*.deb")
        self.follow("expand", "Replace a node")
        self.machines["host-4"].cut_power()

    def lose_a_node(self):
        self.machines["host-3"].cut_power()
        self.machines["host-3"].start()
        self.follow("lose-a-node", "The node returns", at="host-3")
        self.reinstall("host-3")
        self.follow("lose-a-node", "The host was reinstalled")
        self.machines["host-1"].cut_power()
        self.follow("lose-a-node", "The node is gone for good", places={"another host": ["host-2"]})
        self.machines["host-1"].start()
        time.sleep(REFUSED_S)
        self.follow("lose-a-node", "The removed host starts again", places={"the removed host": ["host-1"]})
        self.follow("upgrade", "Check the cluster", at="host-2")
        self.machines["host-1"].cut_power()

    def upgrade(self):
        self.follow("upgrade", "Check the cluster", at="host-2")
        for name in self.machines.running():
            self.give_package(name, self.packages[1])
        for section in ("Install the new package", "Restart the meta servers", "Restart the storage daemons"):
            self.follow("upgrade", section)
        self.cut_all()

    def cut_all(self):
        """Cuts the power of all hosts at once, and compares the data."""
        names = self.machines.running()
        for name in names:
            self.machines[name].cut_power()
        for name in names:
            self.machines[name].start()
        self.follow("upgrade", "Check the cluster", at="host-2")
        self.do("host-2", "levee volume detach data; levee volume export data data.raw")
        if self.do("host-2", "sha256sum <data.raw") != self.sum:
            raise Failed("after a power cut, the volume does not contain the data that was written")

    def install(self):
        """Installs another cluster on the same hosts."""
        for machine in self.machines.all.values():
            machine.wipe()
        for name, disks in (("host-1", ["sdb", "sdc"]), ("host-2", ["sdb"]), ("host-3", [])):
            self.give_package(name, self.packages[1])
            for disk in disks:
                self.machines[name].plug(disk)
            self.machines[name].start()
        self.follow("install", "Write the configuration")
        self.follow("quick-start", "Install the configuration")
        self.follow("install", "Format the disks")
        for section in FIRST_STEPS:
            self.follow("quick-start", section)

    def open_cluster(self):
        """Installs a cluster without credentials, and secures it under a running guest."""
        for machine in self.machines.all.values():
            machine.wipe()
        nodes = " ".join(f"--node host-{n}=10.0.0.{n}:/dev/sdb" for n in (1, 2, 3))
        for name in ("host-1", "host-2", "host-3"):
            self.machines[name].plug("sdb")
            self.machines[name].start()
            self.do(name, f"levee init --insecure --meta 10.0.0.1,10.0.0.2,10.0.0.3 {nodes} --out open")
            self.do(name, f"install -m 0644 -t /etc/levee open/{name}/*.toml; rm -f admin.token")
        for section in ("Format the disks", "Start the daemons", "Check the cluster", "Create a volume"):
            self.follow("quick-start", section)
        self.start_guest("host-1")
        self.follow("security", "Secure an open cluster")
        self.follow("quick-start", "Take a snapshot")

    def new_host(self, name):
        machine = self.machines[name]
        machine.plug("sdb", weak=name == "host-2")
        machine.start()
        self.give_package(name, self.packages[0])

    def reinstall(self, name):
        """Gives the host a blank disk, and deletes the files of its storage daemon. Its meta server stays."""
        self.do(name, "systemctl disable --now levee-stored; rm -r /etc/levee/levee-stored.* /var/lib/levee/stored")
        self.machines[name].plug("sdb")
        wait_until(f"{name} is down", lambda: '"state": "down"' in self.do("host-1", f"levee node show {name} --json"), interval_s=0.5)

    def give_package(self, name, package):
        """Replaces the package in the current directory."""
        home = self.machines[name].root / "root"
        for old in home.glob("levee_*.deb"):
            old.unlink()
        (home / package.name).symlink_to(package)

    def do(self, host, script):
        """Runs commands that are in no page."""
        code, said = self.reader.run(host, script)
        if code != 0:
            raise Failed(f"on {host}, this failed with exit status {code}:\n{script}\n--- it said:\n{said}")
        return said

    def expect(self, host, script, *words):
        said = self.do(host, script)
        if not all(word in said for word in words):
            raise Failed(f"on {host}, this did not print {words}:\n{script}\n--- it said:\n{said}")

    def start_guest(self, host):
        """Starts QEMU as libvirt's user. The firmware reads the disk, which is enough to see the guest as running."""
        self.do(host, 'runuser -u libvirt-qemu -- bash -c "$(levee qemu vm1) -display none -daemonize"')
        wait_until("the guest runs", lambda: "running" in self.do(host, "levee volume list"), interval_s=0.5)

    def disk(self, node, path):
        """The number of a disk, from `levee disk list`."""
        return re.search(rf"^(\d+) +{node} .* {path}\b", self.do("host-1", "levee disk list"), re.MULTILINE)[1]
