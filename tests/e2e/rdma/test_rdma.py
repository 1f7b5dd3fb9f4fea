"""Links over RDMA, on a device that a guest's kernel emulates."""

import json
import subprocess

import pytest
from framework.paths import ROOT


def output(*command):
    return subprocess.run(command, check=True, cwd=ROOT, stdout=subprocess.PIPE, text=True).stdout.splitlines()


def link_tests(programs):
    [links] = (program for program in programs if program.rpartition("/")[2].startswith("links-"))
    return links


@pytest.fixture(autouse=True)
def require_rdma():
    if "--no-default-features" in output(ROOT / "tools/dev/features"):
        pytest.skip("this is built without RDMA (tools/dev/features says why)")


@pytest.mark.guest
@pytest.mark.slow
@pytest.mark.timeout(2 * 3600)  # It may have to compile first.
def test_rdma(script):
    build = "cargo test --release --no-run -p levee-rdma -p levee-features --test links"
    messages = map(json.loads, output(*build.split(), "--message-format=json-render-diagnostics"))
    script("guest-rdma", link_tests(message.get("executable") or "" for message in messages))


@pytest.fixture
def unoptimized_link_tests():
    return link_tests(output("make", "--silent", "--no-print-directory", "unit-paths"))


@pytest.mark.fast
@pytest.mark.guest
@pytest.mark.timeout(func_only=True, timeout=900)  # Its fixture may have to compile first.
def test_rdma_fast(script, unoptimized_link_tests):
    script("guest-rdma", unoptimized_link_tests, FAST="1")
