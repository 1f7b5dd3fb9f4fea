//! Three meta servers: without a leader, and without all of them.

use crate::cluster::Cluster;
use levee_harness::guest::{Guest, Load};
use serde_json::Value;
use std::time::Duration;

const SIZE: u64 = 32 << 20;
const METAS: [&str; 3] = ["meta-1", "meta-2", "meta-3"];

fn leader(status: &Value) -> Option<String> {
    status["leader"].as_u64().map(|id| format!("meta-{id}"))
}

#[test]
fn volumes_do_not_need_the_meta_servers_that_die() {
    let cluster = Cluster::start(&["--metas", "3", "--disk-size", "512M"]);
    cluster.create("vol", &["--size", "256M"]);
    let socket = cluster.attach("vol", "node-2");
    let load = Load::start(&socket, SIZE, 3, None);
    load.progress(500);

    // The leader goes: requests flow on, and what needs the meta servers works as soon as there is another
    // leader. `levee` waits ten seconds for one, so one command is enough.
    let first = leader(&cluster.status()).expect("there is a leader");
    cluster.kill(&first);
    load.progress(500);
    cluster.create("another", &["--size", "1G"]);
    // On a busy machine, a running member can also miss the command's timeout.
    let status = cluster.until("exactly one member is silent", |c| {
        let status = c.status();
        let silent = status["members"].as_array().unwrap().iter().filter(|m| m["answers"] == false).count();
        (silent == 1).then_some(status)
    });
    assert_ne!(leader(&status), Some(first.clone()), "{status}");

    // A second one goes: there is no majority. Chunks that exist are written and read all the same.
    for meta in METAS {
        cluster.kill(meta);
    }
    load.progress(1000);
    let line = cluster.refused(&["volume", "list"], 1);
    assert!(line.contains("cannot reach any meta server") && line.contains("levee up"), "{line}");
    load.progress(500);

    // All back: as if nothing had been.
    cluster.up();
    assert_eq!(cluster.volume("another")["name"], "another");
    let report = load.finish();
    assert_eq!(report.reconnects, 0, "{report:?}");
    cluster.verify_equal("vol");
}

#[test]
fn a_new_writer_needs_the_meta_servers_only_while_its_predecessor_may_return() {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "512M"]);
    cluster.create("vol", &["--size", "64M", "--copies", "1"]);
    let socket = cluster.attach("vol", "node-1");
    let mut first = Guest::connect(&socket);
    first.fill(0..4096, 1);

    // A guest is restarted.
    cluster.kill("meta-1");
    first.close();
    let mut second = Guest::connect(&socket);
    second.fill(0..4096, 2);
    cluster.up();
    cluster.until("its write is recorded", |cluster| (cluster.volume("vol")["writer"]["turn"] == 2).then_some(()));

    // That guest loses its gateway, and another one comes first.
    cluster.ok(&["volume", "detach", "vol", "--force"]);
    cluster.attach("vol", "node-1");
    cluster.kill("meta-1");
    let mut third = Guest::connect(&socket);
    third.begin_block(0);
    assert!(third.is_stuck_for(Duration::from_secs(1)), "nobody would know of this write after a crash");
    cluster.up();
    third.finish();
    third.close();
}
