"""Links over RDMA, on a device that a guest's kernel emulates."""

import subprocess

import pytest
from framework.paths import ROOT


@pytest.mark.guest
@pytest.mark.slow
def test_rdma(script):
    command = ["make", "--silent", "--no-print-directory", "-C", ROOT, "unit-paths"]
    programs = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    [links] = (program for program in programs if "/links-" in program)
    script("guest-rdma", links)
