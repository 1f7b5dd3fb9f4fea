"""The fixture of the tests in a Debian guest."""

import os
import tempfile
from pathlib import Path

import pytest
from debian_guest.machine import Machine
from framework.paths import TARGET


@pytest.fixture
def machine(request):
    """A guest that has not booted yet."""
    if os.geteuid() != 0:
        pytest.skip("installing the guest needs root")
    failed_before = request.session.testsfailed
    with tempfile.TemporaryDirectory(prefix="e2e-", dir=TARGET) as directory:
        machine = Machine(Path(directory))
        try:
            yield machine
            if request.session.testsfailed > failed_before:
                machine.print_logs()
        finally:
            machine.running.close()
