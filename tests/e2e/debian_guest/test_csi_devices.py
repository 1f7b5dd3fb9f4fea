"""The CSI driver on the kernel's ublk and NBD devices, and with open-iscsi."""

import pytest
from debian_guest.machine import SCRIPTS, package
from framework.commands import succeed
from framework.paths import ROOT

pytestmark = [pytest.mark.root, pytest.mark.guest, pytest.mark.slow]


def test_csi_devices(machine):
    succeed("protoc", "-I", ROOT / "tools/csi", "--python_out", machine.share, "csi.proto")
    deb = package(machine.share)
    machine.boot()
    machine.run(f". {SCRIPTS}/install.sh {deb}")
    machine.run("systemctl start iscsid && mkdir log /sys/fs/cgroup/pods")
    for kind in "ublk", "nbd", "iscsi":
        machine.run(f"""
            trap 'tail -n 30 log/csi.log' ERR
            export CLUSTER_DIR=$PWD CGROUP=/sys/fs/cgroup/pods LEVEE_TOKEN_FILE=$PWD/cluster/admin.token
            PYTHONPATH=/share:/source/tools/integrations/kubernetes/tests python3 {SCRIPTS}/csi_devices.py {kind}
        """)
        machine.assert_no_kernel_errors()
        print(f"{kind} has passed")
