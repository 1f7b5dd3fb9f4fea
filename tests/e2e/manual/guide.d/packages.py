"""Builds the Debian package, and a second one with a newer version for the upgrade."""

import os
import subprocess


def run(*words, **more):
    return subprocess.run([str(word) for word in words], check=True, stdout=subprocess.PIPE, text=True, **more).stdout


def make_packages(root, programs, folder):
    """Returns two files. They are not compressed, to install faster."""
    target = folder / "target"
    target.mkdir()
    environment = {**os.environ, "LEVEE_PROGRAMS": str(programs), "COMPRESSION": "none"}
    made = run(root / "packaging/debian/build", target / "deb", env=environment).strip()
    run("dpkg-deb", "--raw-extract", made, target / "tree")
    control = target / "tree/DEBIAN/control"
    text = control.read_text(encoding="utf-8")
    version = next(line.split()[1] for line in text.splitlines() if line.startswith("Version:"))
    packages = []
    for number in (version, f"{version}+next"):
        control.write_text(text.replace(version, number), encoding="utf-8")
        packages.append(target / f"levee_{number}_amd64.deb")
        run("dpkg-deb", "--root-owner-group", "-Znone", "--build", target / "tree", packages[-1])
    return packages
