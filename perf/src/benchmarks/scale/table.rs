//! The figures for people.

use super::ClusterFigures;
use std::fmt::Write;

const MIB: f64 = (1 << 20) as f64;

pub fn show(all: &[ClusterFigures]) -> String {
    let mut out = String::new();
    let mut line = |what: &str, figure: &dyn Fn(&ClusterFigures) -> String| {
        // Writing to a string does not fail.
        let _ = write!(out, "{what:<42}");
        all.iter().for_each(|f| _ = write!(out, "{:>12}", figure(f)));
        out.push('\n');
    };
    line("nodes", &|f| f.nodes.to_string());
    line("volumes, all attached", &|f| f.volumes.to_string());
    line("attached and opened a second", &|f| format!("{:.0}", f.attached_per_second));
    line("  told to daemons for each, KiB", &|f| format!("{:.1}", f.intent_bytes_per_volume / 1024.0));
    line("heartbeats, MiB a second", &|f| format!("{:.2}", f.heartbeat_bytes / MIB));
    line("  KiB a second for each node", &|f| format!("{:.1}", f.heartbeat_bytes / 1024.0 / f64::from(f.nodes)));
    line("  p99, ms", &|f| format!("{:.1}", f.heartbeats.p99 / 1000.0));
    line("processor of the leader, % of a core", &|f| format!("{:.1}", f.leader_cpu * 100.0));
    line("  for each node", &|f| format!("{:.3}", f.leader_cpu * 100.0 / f64::from(f.nodes)));
    line("processor of the others, % of a core", &|f| format!("{:.1}", f.followers_cpu * 100.0));
    line("memory of the leader, MiB", &|f| format!("{:.0}", f.leader_memory as f64 / MIB));
    line("creating a volume, p50, ms", &|f| format!("{:.1}", f.changes.p50 / 1000.0));
    line("  p99", &|f| format!("{:.1}", f.changes.p99 / 1000.0));
    line("how the cluster does (levee status), p50, ms", &|f| format!("{:.1}", f.health.p50 / 1000.0));
    out
}
