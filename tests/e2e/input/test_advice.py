"""The commands that `levee` prints work when they are pasted."""

import os
import re
import subprocess
import time

from framework.paths import BIN, ROOT

WRONG_USAGE = 2
TIMEOUT_S = 120
# Where the advice of `levee doctor` is written.
SOURCES = [
    *(path for path in (ROOT / "metaserver/leader/src/health").glob("*.rs") if path.name != "tests.rs"),
    ROOT / "common/proto/src/api/recovery.rs",
    ROOT / "metaserver/state/src/machine/volume_users.rs",
    *(ROOT / f"tools/cli/src/commands/{name}.rs" for name in ("doctor", "group", "version")),
]


def paste(command, directory, **variables):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("LEVEE_")}
    environment |= {"PATH": f"{BIN}:{os.environ['PATH']}", "LEVEE_YES": "1", "XDG_CONFIG_HOME": str(directory)}
    return subprocess.run(
        command, shell=True, check=False, cwd=directory, env=environment | variables, capture_output=True, text=True
    )


def commands_in(text):
    return re.findall(r"`(levee [^`]*)`", text)


def check_all_advice_is_understood(directory, closed_port):
    code = "".join(line for path in SOURCES for line in path.read_text().splitlines(True) if "//" not in line[:8])
    commands = set(commands_in(re.sub(r"\\\n *", "", code)))
    assert len(commands) > 30
    commands = {command.replace("{initiator}", "iqn.2026-01.test:a") for command in commands}
    filled = [re.sub(r"\{\w*\}", "1", command.replace("{option}", " --node 1")) for command in commands]
    results = [paste(command, directory, LEVEE_CLUSTER=f"http://127.0.0.1:{closed_port}") for command in filled]
    assert [done.args for done in results if done.returncode == WRONG_USAGE] == []


def check_advice_helps(cluster, directory):
    access = {"LEVEE_CLUSTER": cluster.levee("meta", "list")["members"][0]["url"]}
    access["LEVEE_TOKEN_FILE"] = str(cluster.directory / "admin.token")

    def run(command):
        return paste(command, directory, **access)

    def wait_for_doctor(words, is_said):
        deadline = time.monotonic() + TIMEOUT_S
        while (words in (said := run("levee doctor").stdout)) != is_said:
            assert time.monotonic() < deadline, said
            time.sleep(0.2)
        return said

    for cause, words, choice in [
        ("levee maintenance start --for 1h --node node-2", "node-2 is in maintenance", "stop"),
        ("levee maintenance start --for 1h", "cluster is in maintenance", "stop"),
        ("levee schedule create never '*' --at '0 3 31 4 *' --keep-last 1", "never runs", "delete"),
        ("levee node drain node-2", "node-2 is drained", "undrain"),
        ("levee disk drain 2", "is drained", "remove"),
    ]:
        run(cause).check_returncode()
        advice = next(command for command in commands_in(wait_for_doctor(words, True)) if choice in command)
        run(advice).check_returncode()
        wait_for_doctor(words, False)

    for step in "volume create a --size 4M --copies 1", "snapshot create a@b", "volume create c --from a@b":
        cluster.levee(*step.split())
    run("levee volume attach c --node node-1 && levee volume attach a --node node-1").check_returncode()
    run(*commands_in(run("levee volume verify c").stdout)).check_returncode()
    run("levee volume detach a && levee snapshot delete a@b && levee volume delete a --purge").check_returncode()
    run(*commands_in(run("levee volume verify c").stdout)).check_returncode()


def check_advice_stays_in_its_project(cluster, directory):
    cluster.levee("project", "create", "p")
    for name in "v", "p:v":
        cluster.levee("volume", "create", name, "--size=4M", "--copies=1")
        cluster.levee("snapshot", "create", f"{name}@s")
    said = paste(f"levee --dir {cluster.directory} --project p volume delete v", directory).stderr
    paste(*commands_in(said), directory).check_returncode()
    assert [len(cluster.levee("snapshot", "list", name)) for name in ("v", "p:v")] == [1, 0]


def check_paths_are_quoted(directory):
    said = paste("""levee backup list --repository "it's mine" """, directory).stderr
    paste(*commands_in(said), directory).check_returncode()
    assert (directory / "it's mine/levee.json").exists()
    said = paste("levee --dir 'my cluster' status", directory).stderr
    assert commands_in(said) == ["levee up --dir 'my cluster'"]
    paste("levee init --out o --meta 127.0.0.1 --node 'a=127.0.0.1:/my disks/1' --disk-size 1G", directory)
    assert "levee-stored format '/my disks/1' --size 1G" in (directory / "o/STEPS.md").read_text()


def test_advice(cluster, reserve_ports, tmp_path):
    check_all_advice_is_understood(tmp_path, reserve_ports())
    started = cluster("--nodes=2", "--disk-size=2G")
    check_advice_helps(started, tmp_path)
    check_advice_stays_in_its_project(started, tmp_path)
    check_paths_are_quoted(tmp_path)
