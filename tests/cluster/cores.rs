//! Daemons with several cores.

use crate::cluster::Cluster;
use levee_harness::guest::{Guest, Load};
use std::path::Path;

const DATA: u64 = 8 << 20;

fn core_of(cluster: &Cluster, node: &str, volume: &str) -> f64 {
    cluster.metric_values(node)[&format!("levee_volume_core{{volume=\"{volume}\"}}")]
}

/// Nodes with two cores, and the volumes v-1 to v-5 with consecutive ids.
fn start(nodes: &str) -> Cluster {
    let cluster = Cluster::start(&["--nodes", nodes, "--cores", "2", "--disk-size", "1G"]);
    (1..=5).for_each(|n| cluster.create(&format!("v-{n}"), &["--size", "64M", "--copies", nodes]));
    cluster
}

fn write(cluster: &Cluster, volume: &str, node: &str) {
    let mut guest = Guest::connect(&cluster.attach(volume, node));
    guest.write(0, DATA);
    guest.check(0, DATA);
    guest.close();
}

#[test]
fn volumes_with_congruent_ids_get_different_cores() {
    let cluster = start("2");
    write(&cluster, "v-1", "node-1");
    write(&cluster, "v-3", "node-1");
    let second = core_of(&cluster, "node-1", "v-3");
    assert_ne!(core_of(&cluster, "node-1", "v-1"), second);
    // These commands have to reach the volume's core.
    cluster.ok(&["snapshot", "create", "v-3@s"]);
    cluster.verify_equal("v-3");
    cluster.detach("v-3");
    cluster.attach("v-5", "node-1");
    assert_eq!(core_of(&cluster, "node-1", "v-5"), second);
}

#[test]
fn a_migrated_volume_opens_on_the_core_of_its_standby_socket() {
    let cluster = start("2");
    write(&cluster, "v-3", "node-1");
    cluster.attach("v-1", "node-2");
    let default = core_of(&cluster, "node-2", "v-1");
    let migration = cluster.ok(&["volume", "migrate", "v-3", "--to", "node-2"]);
    cluster.ok(&["volume", "detach", "v-1"]);
    let mut guest = Guest::connect(migration["socket"].as_str().unwrap().as_ref());
    guest.write(DATA, DATA);
    guest.check(0, 2 * DATA);
    assert_ne!(core_of(&cluster, "node-2", "v-3"), default);
    guest.close();
}

#[test]
fn a_node_restarts_with_fewer_and_with_more_cores_than_its_disk_has_shards() {
    let cluster = Cluster::start(&["--cores", "2", "--disk-size", "1G"]);
    cluster.create("v", &["--size", "256M"]);
    let load = Load::start(&cluster.attach("v", "node-1"), 256 << 20, 1, None);
    let path = cluster.dir.join("cluster.json");
    for cores in [1, 3, 2] {
        load.progress(500);
        cluster.kill("node-2");
        let mut layout: serde_json::Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
        let admin = layout["nodes"][1]["admin_port"].as_u64().unwrap();
        layout["nodes"][1]["data_ports"] = (1..=cores).map(|core| admin + core).collect();
        std::fs::write(&path, layout.to_string()).unwrap();
        cluster.up();
        let node = cluster.ok(&["node", "show", "node-2"]);
        assert_eq!(node["node"]["cores"].as_array().unwrap().len() as u64, cores);
        cluster.verify_equal("v");
    }
    load.finish();
}

#[test]
fn all_shards_of_all_disks_get_copies_also_from_a_repair() {
    let shape = ["--nodes", "4", "--disks-per-node", "2", "--cores", "2", "--disk-size", "16G", "--repair-after", "1"];
    let cluster = Cluster::start(&shape);
    cluster.create("v", &["--size", "4G"]);
    let mut guest = Guest::connect(&cluster.attach("v", "node-1"));
    let groups = || (0..16).map(|group| group << 28);
    groups().for_each(|offset| guest.write(offset, 4 << 20));
    // Each copy has 1 MiB.
    let is_even = |node: &str, least: f64| {
        let mut used = cluster.metric_values(node);
        used.retain(|name, _| name.starts_with("levee_shard_used_bytes"));
        let mean = used.values().sum::<f64>() / 4.0;
        mean >= least * f64::from(1 << 18) && used.values().all(|bytes| (0.75 * mean..=1.25 * mean).contains(bytes))
    };
    let are_even = |least| ["node-1", "node-2", "node-3"].iter().all(|node| is_even(node, least)).then_some(());
    cluster.until("the copies are spread", |_| are_even(32.0));
    cluster.kill("node-4");
    cluster.until("the new copies are spread", |_| are_even(64.0));
    groups().for_each(|offset| guest.check(offset, 4 << 20));
    guest.close();
}

/// Deletes the files with block data, so that restores cannot finish.
fn remove_large_files(directory: &Path) {
    for path in std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            remove_large_files(&path);
        } else if path.metadata().unwrap().len() > 256 << 10 {
            std::fs::remove_file(path).unwrap();
        }
    }
}

#[test]
fn backups_that_are_being_restored_get_their_core_by_id() {
    let (cluster, dir) = (start("1"), tempfile::tempdir().unwrap());
    let repository = dir.path().to_str().unwrap();
    let backup = |args: &[&str]| cluster.ok(&[&["backup"], args, &["--repository", repository]].concat());
    cluster.ok(&["backup", "init", repository]);
    for (seed, volume) in (1..).zip(["v-1", "v-2", "v-3", "v-4", "v-5"]) {
        let load = Load::start(&cluster.attach(volume, "node-1"), DATA, seed, None);
        load.progress(500);
        load.finish();
    }
    for volume in ["v-2", "v-4"] {
        cluster.ok(&["snapshot", "create", &format!("{volume}@s")]);
        backup(&["create", &format!("{volume}@s")]);
        cluster.detach(volume);
    }
    remove_large_files(dir.path());
    // One core now has three volumes and the other none. A restore takes two ids, so these two differ by three.
    backup(&["restore", "v-2@s", "v-6", "--lazy", "--copies", "1"]);
    cluster.create("v-7", &["--size", "64M", "--copies", "1"]);
    backup(&["restore", "v-4@s", "v-8", "--lazy", "--copies", "1"]);
    let [first, second] = cluster.until("both backups are open", |cluster| {
        let mut cores = cluster.metric_values("node-1");
        cores.retain(|name, _| name.starts_with("levee_volume_core{") && !name.contains("\"v-"));
        <[f64; 2]>::try_from(Vec::from_iter(cores.into_values())).ok()
    });
    assert_ne!(first, second);
}
