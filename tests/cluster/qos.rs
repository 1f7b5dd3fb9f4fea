//! I/O limits reach a volume that is in use. `levee-bench qos` measures how exact they are.

use crate::cluster::{Cluster, MIB};
use levee_harness::guest::Guest;
use std::time::{Duration, Instant};

/// Waits until the node enforces a limit on bandwidth of which `holds` is true.
fn until_limit(cluster: &Cluster, node: &str, volume: &str, holds: impl Fn(Option<u64>) -> bool) {
    let name = format!("levee_volume_io_limit{{volume=\"{volume}\",measure=\"bandwidth\"}} ");
    cluster.until(&format!("the limit of {volume}"), |cluster| {
        let limit = cluster.metrics(Some(node)).lines().find_map(|line| line.strip_prefix(&name)?.parse().ok());
        holds(limit).then_some(())
    });
}

#[test]
fn a_limit_delays_requests_until_it_is_lifted() {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "512M"]);
    cluster.ok(&["type", "create", "slow", "--bandwidth", "1M"]);
    cluster.ok(&["type", "create", "free"]);
    cluster.create("vol", &["--size", "64M", "--copies", "1", "--type", "slow"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    until_limit(&cluster, "node-1", "vol", |limit| limit.is_some_and(|limit| limit <= MIB));
    cluster.until("a delayed request", |c| {
        guest.write(0, MIB / 2);
        c.metric_values("node-1").remove("levee_volume_throttled_requests_total{volume=\"vol\"}").filter(|n| *n > 0.0)
    });
    cluster.ok(&["volume", "retype", "vol", "free"]);
    until_limit(&cluster, "node-1", "vol", |limit| limit.is_none());
    guest.check(0, MIB / 2);
    guest.close();
}

#[test]
fn limits_of_types_and_projects_change_under_a_guest() {
    let cluster = Cluster::start(&["--disk-size", "1G"]);
    let levee = |line: &str| cluster.ok(&line.split(' ').collect::<Vec<_>>());
    levee("type create slow --bandwidth 1M");
    levee("type create free");
    cluster.create("vol", &["--size", "64M", "--type", "slow"]);
    let mut guest = Guest::connect(&cluster.attach("vol", "node-1"));
    let since = Instant::now();
    guest.write(0, MIB);
    guest.finish();
    assert!(since.elapsed() >= Duration::from_millis(750));
    cluster.until("top shows the delay", |_| levee("top")["volumes"][0]["throttled"]["requests"].as_u64());

    levee("snapshot create vol@s");
    cluster.attach("vol@s", "node-2");
    until_limit(&cluster, "node-2", "vol@s", |limit| limit.is_some_and(|limit| limit < MIB));
    levee("volume retype vol free");
    until_limit(&cluster, "node-2", "vol@s", |limit| limit.is_none());
    levee("qos set-project default --bandwidth 100M");
    until_limit(&cluster, "node-1", "vol", |limit| limit.is_some_and(|limit| (MIB..60 * MIB).contains(&limit)));
    levee("qos clear-project default");
    until_limit(&cluster, "node-1", "vol", |limit| limit.is_none());
    guest.check(0, MIB);

    cluster.refused(&["qos", "set", "vol"], 2);
    assert!(cluster.refused(&["type", "delete", "free"], 1).contains("volume 'vol' has it"));
    levee("type delete slow");
    assert_eq!(levee("type list").as_array().map(Vec::len), Some(1));
}
