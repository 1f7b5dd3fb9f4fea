//! `levee node test-link`.

use crate::cluster::Cluster;
use levee_harness::guest::Load;

#[test]
fn a_link_is_measured_beside_a_guest_and_a_failure_is_explained() {
    let cluster = Cluster::start(&["--nodes", "2", "--disk-size", "512M"]);
    cluster.create("v", &["--size", "64M", "--copies", "2"]);
    let load = Load::start(&cluster.attach("v", "node-1"), 8 << 20, 1, None);
    load.progress(100);
    let test = cluster.ok(&["node", "test-link", "node-1", "node-2"]);
    let figure = |name: &str| test[0]["tcp"][name].as_u64().unwrap();
    assert!((1..=figure("p99_ns")).contains(&figure("p50_ns")) && figure("bytes_per_second") > 0, "{test}");
    load.finish();
    let log = cluster.log("node-1");
    assert!(!log.contains("lost the link"), "{log}");

    assert!(cluster.refused(&["node", "test-link", "node-1", "node-1"], 2).contains("two different nodes"));
    assert!(cluster.refused(&["node", "test-link", "node-1", "node-9"], 1).contains("no node named"));
    cluster.kill("node-2");
    let test = cluster.run(&["node", "test-link", "node-1", "node-2"]).expect(1).json();
    assert!(test[0]["tcp"]["detail"].as_str().unwrap().contains("refused"), "{test}");
}
