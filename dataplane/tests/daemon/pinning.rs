//! Pinning cores with `--cpus`.

use crate::common::meta::FakeMeta;
use crate::common::{Node, free_port, until};
use nix::sched::{CpuSet, sched_getaffinity};
use nix::unistd::Pid;

fn affinity(thread: i32) -> Vec<usize> {
    let set = sched_getaffinity(Pid::from_raw(thread)).unwrap();
    (0..CpuSet::count()).filter(|cpu| set.is_set(*cpu).unwrap()).collect()
}

/// The affinity of each thread with this name.
fn affinities(process: u32, name: &str) -> Vec<Vec<usize>> {
    let threads = std::fs::read_dir(format!("/proc/{process}/task")).unwrap().flatten();
    let named = threads.filter(|t| std::fs::read_to_string(t.path().join("comm")).is_ok_and(|c| c.trim() == name));
    named.map(|thread| affinity(thread.file_name().to_str().unwrap().parse().unwrap())).collect()
}

fn node_with(cores: usize, option: &str, value: &str) -> Node {
    let mut node = Node::new(0);
    node.args.extend((1..cores).map(|_| format!("--data=127.0.0.1:{}", free_port())));
    node.args.push(format!("{option}={value}"));
    node
}

#[test]
fn cores_are_pinned_in_the_given_order_and_other_threads_are_not() {
    let (all, meta, config) = (affinity(0), FakeMeta::start(), tempfile::NamedTempFile::new().unwrap());
    let cpus: Vec<usize> = all.iter().rev().take(2).copied().collect();
    std::fs::write(&config, format!("cpus = {cpus:?}")).unwrap();
    let node = node_with(cpus.len(), "--config", config.path().to_str().unwrap());
    let daemon = node.start(&meta.url);
    until("a heartbeat", || meta.told(|told| told.heartbeat.is_some().then_some(())));
    for (core, cpu) in cpus.iter().enumerate() {
        assert!(affinities(daemon.child.id(), &format!("core-{core}")).contains(&vec![*cpu]));
    }
    assert_eq!(affinity(daemon.child.id() as i32), all);
    assert_eq!(affinities(daemon.child.id(), "watchdog"), vec![all; cpus.len()]);
    daemon.stop();
}

#[test]
fn invalid_lists_are_refused() {
    let meta = FakeMeta::start();
    for (cpus, status, message) in [
        ("0", 1, "it has 1, and --data has 2"),
        ("0,2-3", 1, "it has 3, and --data has 2"),
        ("1,1", 1, "names CPU 1 twice"),
        ("1022-1023", 1, "CPU 1022 does not exist"),
        ("0-99999999999", 2, "the maximum is 1023"),
        ("3-2", 2, "ascending range"),
        ("-1", 2, "a CPU number"),
        ("0,", 2, "a CPU number"),
        ("all", 2, "a CPU number"),
    ] {
        let output = node_with(2, "--cpus", cpus).refused(&meta.url);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(status) && stderr.contains(message), "{cpus}: {stderr}");
    }
}
