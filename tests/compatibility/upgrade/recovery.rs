//! All meta servers of a fixture are lost, and today's programs recover from the release's metadata backup.

use crate::cluster::{Cluster, wait_for};
use crate::contents::MetaBackup;
use levee_harness::command::{Ran, program};
use std::fs;
use std::process::Command;

/// The cluster must be stopped. Afterwards it runs with one meta server.
pub fn recover(cluster: &Cluster, backup: &MetaBackup) {
    let file = cluster.root.join("fetched.backup");
    Ran::of(cluster.command(&["meta", "fetch-backup"]).arg(&file).args(&backup.options)).expect(0);
    lose_meta_servers(cluster);

    let mut command = Command::new(program("levee-metad").unwrap());
    command.args(["recover", "--no-added-nodes", "--id", "1", "--confirm", &backup.cluster_id[..8]]);
    command.arg("--url").arg(format!("https://{}", cluster.address(0)));
    Ran::of(command.arg("--from").arg(file).arg("--dir").arg(cluster.dir().join("meta-1"))).expect(0);
    cluster.up();
    wait_for("the reports of all nodes", || {
        Ran::of(&mut cluster.command(&["events"])).stdout.contains("all nodes have reported")
    });
}

/// Deletes their directories, and leaves only the first one in the file of `levee up`.
fn lose_meta_servers(cluster: &Cluster) {
    let path = cluster.dir().join("cluster.json");
    let mut layout: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let metas = layout["metas"].as_array_mut().unwrap();
    for meta in metas.iter() {
        fs::remove_dir_all(cluster.dir().join(meta["name"].as_str().unwrap())).unwrap();
    }
    metas.truncate(1);
    fs::write(path, layout.to_string()).unwrap();
}
