//! Slips: what deletes something says so first, and does nothing unless that is meant; what cannot be right is refused.
//! Each with its exit status, in one line, and nothing has changed afterwards.

use crate::cluster::Cluster;
use levee_harness::guest::Guest;
use serde_json::Value;
use std::io::Write;
use std::process::{Command, Stdio};

/// What would be lost, and what is said of it. Nobody can be asked here, so each wants `--yes`.
const LOSSES: &[(&str, &[&str])] = &[
    ("volume delete vol", &["volume vol with up to 256 MiB of data"]),
    ("volume delete empty", &["volume empty, which is empty"]),
    ("volume delete vol empty", &["volume vol", "volume empty"]),
    ("volume delete desk --count 20", &["deletes 20 volumes", "desk-1 to desk-20"]),
    ("volume resize empty --size 64M --allow-shrink", &["shrinks volume empty from 256 MiB to 64 MiB"]),
    ("volume accept-loss vol", &["will not be recovered"]),
    ("snapshot delete vol@a", &["deletes vol@a (256 MiB, taken 20"]),
    ("snapshot delete vol@a vol@b", &["deletes vol@a", "vol@b (512 MiB"]),
    ("snapshot rollback vol@a", &["written to volume vol since", "shrinks it from 512 MiB to 256 MiB"]),
    ("image delete golden", &["deletes image golden"]),
    ("disk remove DISK-3 --force", &["removes disk", "on node-3"]),
    ("node remove node-3 --force", &["removes node node-3"]),
    ("node remove 1 --force", &["removes node"]),
    ("down --destroy", &["deletes the cluster in", "3 disks"]),
    ("down --destroy --kill", &["deletes the cluster in"]),
    ("volume delete clone", &["volume clone, an unchanged clone"]),
    ("volume delete a b c d e f g h i", &["deletes 9 volumes", "a, b, c"]),
    ("volume detach busy --force", &["A guest uses volume busy"]),
    ("volume import FILE vol --overwrite", &["overwrites volume vol with up to 256 MiB"]),
    ("disk add 1 FILE --format --force", &["deletes everything on", "of node-"]),
    ("disk replace DISK-3 FILE --format --force", &["deletes everything on", "of node-3"]),
    ("disk fail DISK-3", &["on node-3) dead", "as lost"]),
    ("meta remove 1", &["removes meta server 1"]),
];

/// Three copies need three nodes.
const TOO_FEW: &[&str] = &["2 nodes would be left", "volume 'vol' has 3 copies", "--force"];

/// What would do harm, and is refused even with `--yes`.
const GUARDED: &[(&str, i32, &[&str])] = &[
    ("node drain node-3", 2, TOO_FEW),
    ("node remove node-3", 2, TOO_FEW),
    ("disk drain DISK-3", 2, TOO_FEW),
    ("disk remove DISK-3", 2, TOO_FEW),
    ("node remove node-3 --force", 1, &["is up and holds copies", "levee node drain"]),
    ("disk add node-1 FILE --format", 1, &["--force"]),
    ("meta remove 1", 1, &["is the last one"]),
    ("volume delete busy", 1, &["detach it first"]),
    ("volume delete vol", 1, &["levee snapshot delete vol@"]),
    ("volume detach busy", 1, &["is in use", "--force"]),
    ("volume attach busy --node node-2", 1, &["attached to node 'node-1'"]),
    ("volume create vol --size 1G", 1, &["'vol' already"]),
    ("volume create vol --from golden", 1, &["'vol' already"]),
    ("volume resize vol --size 1M --allow-shrink", 1, &["cannot be made smaller"]),
    ("volume import FILE vol", 1, &["--overwrite"]),
    ("volume import FILE busy --overwrite", 1, &["is in use"]),
    ("volume export vol FILE", 1, &["exists", "--overwrite"]),
    ("snapshot rollback busy@a", 1, &["is attached"]),
    ("image import FILE vol", 1, &["'vol' already"]),
    ("volume attach golden", 1, &["is an image", "--from golden"]),
    ("volume delete golden", 1, &["is an image", "levee image delete golden"]),
    ("volume resize golden --size 1G", 1, &["is an image"]),
    ("volume import FILE golden --overwrite", 1, &["is an image"]),
    ("image import FILE golden", 1, &["'golden' already"]),
    ("snapshot delete golden@image", 1, &["levee image delete golden"]),
];

/// What cannot be right: the exit status, and words that lead on.
const WRONG: &[(&str, i32, &[&str])] = &[
    ("disk drain abc", 2, &["neither a disk's number nor its path", "levee disk list"]),
    ("disk drain /none", 1, &["there is no disk /none", "levee disk list"]),
    ("disk drain node-1:/none", 1, &["there is no disk /none on node-1"]),
    ("disk remove 99", 1, &["no disk 99"]),
    ("disk weight 1 1001", 2, &["1001"]),
    ("node drain node-9", 1, &["no node named 'node-9'", "levee node list"]),
    ("node show 99", 1, &["no node named '99'"]),
    ("volume delete none", 1, &["no volume named 'none'"]),
    ("volume create x --from vol", 1, &["no image named 'vol'", "--from vol@SNAPSHOT"]),
    ("volume create x --from none@a", 1, &["none"]),
    ("volume create x --from vol@none", 1, &["no snapshot 'none'"]),
    ("volume create x --size -5G", 2, &["'-5G' is not a size"]),
    ("volume create x --size 10", 2, &["multiple of 4096"]),
    ("volume create x --size 10Q", 2, &["'10Q' is not a size"]),
    ("volume create vol@a --size 1G", 2, &["does not take a snapshot"]),
    ("volume resize empty --size 64M", 2, &["--allow-shrink"]),
    ("volume list --filter color=red", 2, &["no column 'color'", "volume, size"]),
    ("volume list --filter state", 2, &["COLUMN=VALUE"]),
    ("volume list --sort-by color", 2, &["no column 'color'"]),
    ("volume list -o xml", 2, &["'xml'", "table"]),
    ("volume list -q -o yaml", 2, &["cannot be used with"]),
    ("volume lst", 2, &["'lst'", "list"]),
    ("volume slow vol --over 3x", 2, &["not a duration"]),
    ("snapshot create vol", 2, &["VOLUME@NAME"]),
    ("snapshot create vol@a", 1, &["a snapshot vol@a already"]),
    ("snapshot rollback vol@none", 1, &["no snapshot 'none'"]),
    ("snapshot rollback none@a", 1, &["no volume named 'none'"]),
    ("snapshot diff vol@a empty", 2, &["of different volumes"]),
    ("schedule delete none", 1, &["no schedule named 'none'"]),
    ("image delete vol", 1, &["is not an image"]),
    ("image export vol x.qcow2", 1, &["vol"]),
    ("maintenance stop", 1, &["no maintenance window of the whole cluster"]),
    ("maintenance stop --node node-1", 1, &["no maintenance window of node node-1"]),
    ("maintenance start --for soon", 2, &["not a duration"]),
    ("meta remove 9", 1, &["no meta server 9"]),
    ("meta add ftp://x", 2, &["https://HOST:PORT"]),
    ("cluster limits --warn 200%", 2, &["1% to 100%"]),
    ("events --kind disc", 2, &["use cluster, member, node, disk"]),
    ("qemu empty", 1, &["is not attached"]),
    ("down node-9", 2, &["no daemon 'node-9'"]),
    ("snapshot rollback busy@none --yes", 1, &["no snapshot 'none'"]),
    ("snapshot delete vol@none", 1, &["no snapshot 'none'"]),
    ("volume label vol team", 2, &["KEY=VALUE"]),
    ("top --interval 0", 2, &["at least 1s"]),
    ("--cluster ADMIN status", 1, &["a storage daemon, not a meta server"]),
    ("--cluster ADMIN volume list", 1, &["a storage daemon, not a meta server"]),
    ("stat", 2, &["'stat'", "status"]),
];

fn what_is_there(cluster: &Cluster) -> Vec<Value> {
    let lists = ["volume list", "snapshot list", "image list", "node list", "disk list", "maintenance status"];
    let look = |list: &&str| cluster.ok(&list.split(' ').collect::<Vec<_>>());
    let mut all: Vec<Value> = lists.iter().map(look).collect();
    // What moves by itself.
    for item in all.iter_mut().filter_map(Value::as_array_mut).flatten() {
        if item.get("admin_url").is_some() {
            item["state"].take();
        }
        item["served_by"] =
            if item["attachment"]["repair"] == false { item["attachment"]["node"].clone() } else { Value::Null };
        for moving in ["attachment", "used", "load", "status", "condition", "detail", "tcp_links", "epoch", "job"] {
            item.as_object_mut().map(|fields| fields.remove(moving));
        }
        if let Some(space) = item.get_mut("space") {
            space["measured_at"] = Value::Null;
        }
    }
    all
}

/// Creates what the tables name. Returns the guest of the volume `busy`.
fn furnish(cluster: &Cluster, file: &str) -> Guest {
    cluster.create("busy", &["--size", "256M"]);
    cluster.ok(&["snapshot", "create", "busy@a"]);
    let busy = Guest::connect(&cluster.attach("busy", "node-1"));
    cluster.create("vol", &["--size", "256M"]);
    cluster.create("empty", &["--size", "256M"]);
    let socket = cluster.attach("vol", "node-1");
    let mut guest = Guest::connect(&socket);
    guest.write(0, 1 << 20);
    drop(guest);
    cluster.detach("vol");
    cluster.ok(&["snapshot", "create", "vol@a", "empty@a"]);
    cluster.ok(&["volume", "resize", "vol", "--size", "512M"]);
    cluster.ok(&["snapshot", "create", "vol@b"]);
    std::fs::write(file, vec![7; 1 << 20]).unwrap();
    cluster.ok(&["image", "import", file, "golden"]);
    cluster.create("clone", &["--from", "golden"]);
    cluster.until("the guest is reported", |c| (c.report("busy")["front_end"]["connected"] == true).then_some(()));
    busy
}

#[test]
fn nothing_is_lost_by_a_slip() {
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    let file = cluster.dir.join("disk.raw").display().to_string();
    let _guest = furnish(&cluster, &file);
    let admin = cluster.ok(&["node", "list"])[0]["admin_url"].as_str().unwrap().to_string();
    let before = what_is_there(&cluster);

    // Numbers are given in the order in which nodes happen to join.
    let disk = cluster.dir.join("node-3/disk-1.img");
    let disks = cluster.ok(&["disk", "list"]);
    let disk = disks.as_array().unwrap().iter().find(|found| found["path"] == disk.to_str().unwrap());
    let disk = disk.unwrap()["id"].to_string();
    let mut wrong = Vec::new();
    let mut expect = |command: &str, status: i32, words: &[&str]| {
        let command = command.replace("DISK-3", &disk).replace("ADMIN", &admin).replace("FILE", &file);
        let ran = cluster.careful(&command.split(' ').collect::<Vec<_>>());
        let is_told = ran.stderr.starts_with("levee: ") && words.iter().all(|word| ran.stderr.contains(word));
        if ran.status != status || !ran.stdout.is_empty() || !is_told {
            wrong.push(format!("levee {command}: {} (not {status}) {}{}", ran.status, ran.stdout, ran.stderr));
        }
    };
    for (command, words) in LOSSES {
        expect(command, 2, &[words, &["Nothing was changed", "--yes"][..]].concat());
    }
    WRONG.iter().for_each(|(command, status, words)| expect(command, *status, words));
    GUARDED.iter().for_each(|(command, status, words)| expect(&format!("{command} --yes"), *status, words));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(what_is_there(&cluster), before);
    assert!(std::fs::read(&file).unwrap() == vec![7; 1 << 20], "the file was changed");

    a_terminal_is_asked(&cluster);
    each_result_is_named(&cluster);
}

fn a_terminal_is_asked(cluster: &Cluster) {
    let delete = format!(
        "'{}' --cluster {} volume delete clone",
        levee_harness::command::built().display(),
        cluster.meta_url(1)
    );
    for (answer, deleted) in [("\n", false), ("n\n", false), ("y\n", true)] {
        let mut script = Command::new("script");
        script.env("LEVEE_TOKEN_FILE", cluster.dir.join("admin.token"));
        script.args(["-qec", &delete, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut terminal = script.spawn().unwrap();
        let mut keys = terminal.stdin.take().unwrap();
        keys.write_all(answer.as_bytes()).unwrap();
        let ended = terminal.wait_with_output().unwrap();
        assert!(String::from_utf8_lossy(&ended.stdout).contains("Continue? [y/N]"), "{ended:?}");
        assert_eq!(ended.status.success(), deleted);
        cluster.run(&["volume", "show", "clone"]).expect(i32::from(deleted));
    }
}

fn each_result_is_named(cluster: &Cluster) {
    cluster.create("c", &["--from", "golden", "--count", "2"]);
    let ran = cluster.careful(&["volume", "delete", "c-1", "nope", "c-2", "--yes"]).expect(1);
    assert_eq!(ran.stdout, "Volume c-1 is deleted.\nVolume c-2 is deleted.\n");
    assert!(ran.stderr.contains("1 volume was not deleted") && ran.stderr.contains("'nope'"), "{}", ran.stderr);
    let ran = cluster.careful(&["volume", "delete", "nope", "--count", "200", "--yes"]).expect(1);
    assert_eq!(ran.stdout, "0 volumes were deleted.\n");
}
