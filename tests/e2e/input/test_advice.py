"""The commands that `levee` prints work when they are pasted."""

import re

from framework.advice import SOURCES, commands_in, paste, templates_in

WRONG_USAGE = 2


def check_all_advice_is_understood(directory, closed_port):
    commands = {
        command.replace("CLASS", "ssd").replace("K+P", "4+2") for path in SOURCES for command in templates_in(path)
    }
    assert len(commands) > 30
    commands = {command.replace("{initiator}", "iqn.2026-01.test:a") for command in commands}
    commands = {command.replace("{content}", "current") for command in commands}
    filled = [re.sub(r"\{\w*\}|\bID\b", "1", command.replace("{option}", " --node 1")) for command in commands]
    results = [paste(command, directory, LEVEE_CLUSTER=f"http://127.0.0.1:{closed_port}") for command in filled]
    assert [done.args for done in results if done.returncode == WRONG_USAGE] == []


def check_advice_of_verify(cluster, directory):
    access = {"LEVEE_CLUSTER": cluster.levee("meta", "list")["items"][0]["url"]}
    access["LEVEE_TOKEN_FILE"] = str(cluster.directory / "admin.token")

    def run(command):
        return paste(command, directory, **access)

    for step in ("volume create a --size 4M --copies 1", "snapshot create a@b", "volume create c --from a@b"):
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
    check_advice_of_verify(started, tmp_path)
    check_advice_stays_in_its_project(started, tmp_path)
    check_paths_are_quoted(tmp_path)
