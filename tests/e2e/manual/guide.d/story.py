"""The order in which the sections run, and the failures between them."""

import re
import time

from framework.commands import succeed
from framework.wait import Failed
from machines import HERE, Machines

# Fills a few chunks.
DATA = "100M"
# Time for the daemons of a removed host to be refused more than once.
REFUSED_S = 3
# Sections of the quick start that follow every installation.
FIRST_STEPS = ("Start the daemons", "Log in", "Check the cluster", "Create a volume")


def tell(reader, memory, images, packages, last):
    """Stops after the page `last`, if it is given."""
    story = Story(reader, Machines(4, memory, images), packages)
    for chapter in (story.quick_start, story.expand, story.security, story.encryption, story.projects,
                    story.replace_a_disk,
                    story.lose_a_node, story.upgrade, story.install, story.open_cluster):
        chapter()
        if chapter.__name__.replace("_", "-") == last:
            return


class Story:
    def __init__(self, reader, machines, packages):
        self.reader, self.machines, self.packages = reader, machines, packages
        self.follow = reader.follow
        reader.machines = machines
        self.sum = None

    def quick_start(self):
        for name in ("host-1", "host-2", "host-3"):
            self.new_host(name)
        for section in ("Install the package", "Format the disks", *FIRST_STEPS):
            self.follow("quick-start", section)
        self.follow("quick-start", "Use it in a guest", by_hand=lambda: self.start_guest("host-1"))
        self.follow("quick-start", "Take a snapshot")
        self.follow("quick-start", "Troubleshoot")
        self.do("host-1", f"head -c {DATA} /dev/urandom >data; levee volume create data --size {DATA}; levee volume import data data")
        self.sum = self.do("host-1", "sha256sum <data")
        self.do("host-1", "levee volume attach data --node host-3")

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
        self.follow("replace-a-disk", "Check a disk after read errors")

    def lose_a_node(self):
        self.machines["host-3"].cut_power()
        self.machines["host-3"].start()
        self.follow("lose-a-node", "The node returns", at="host-3")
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
        for section in ("Write the configuration", "Format the disks"):
            self.follow("install", section)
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

    def start_guest(self, host):
        """Starts QEMU as libvirt's user. The firmware reads the disk, which is enough to see the guest as running."""
        self.do(host, 'runuser -u libvirt-qemu -- bash -c "$(levee qemu vm1) -display none -daemonize"')

    def disk(self, node, path):
        """The number of a disk, from `levee disk list`."""
        return re.search(rf"^(\d+) +{node} .* {path}\b", self.do("host-1", "levee disk list"), re.MULTILINE)[1]
