//! Where the time of a volume's requests goes, asked of the daemon that serves it.

use crate::output::{Output, local};
use anyhow::bail;
use levee_api_client::MetaClient;
use levee_host::gateway::find;
use levee_proto::DiskId;
use levee_proto::api::{NodeInfo, Parts, SlowRequest, VolumeInfo, VolumeLatency};
use levee_proto::units::show_size;
use std::time::Duration;

/// What the volume's gateway has measured, and the nodes.
pub async fn ask(meta: &MetaClient, volume: &VolumeInfo) -> anyhow::Result<(VolumeLatency, Vec<NodeInfo>)> {
    let name = &volume.name;
    if volume.attachment.is_none() {
        bail!("{name} is detached: latencies are measured while it is attached");
    }
    let gateway = find(meta, name).await?;
    Ok((gateway.client.latency(name).await?, gateway.nodes))
}

/// The parts of requests' time, for `levee volume show --latency`.
pub fn table(latency: &VolumeLatency, out: &Output) -> String {
    let kinds = [&latency.reads, &latency.writes];
    if kinds.iter().all(|kind| kind.requests == 0) {
        return "No requests in the last seconds.".into();
    }
    let part = |name: &str, of: &dyn Fn(&Parts) -> u64| {
        let times = kinds.map(|kind| if kind.requests == 0 { "-".into() } else { time(of(&kind.mean)) });
        [vec![name.to_string()], times.to_vec()].concat()
    };
    let mut rows = vec![[vec!["requests".into()], kinds.map(|kind| kind.requests.to_string()).to_vec()].concat()];
    rows.extend(Parts::NAMES.iter().enumerate().map(|(at, name)| part(name, &|parts| parts.ns()[at])));
    rows.push(part("total", &Parts::total_ns));
    out.table(&["LAST SECONDS", "READS", "WRITES"], rows)
}

/// `levee volume slow`
pub async fn slow(meta: &MetaClient, name: &str, over: Duration, out: &Output) -> anyhow::Result<()> {
    let (mut latency, nodes) = ask(meta, &meta.volume(name).await?).await?;
    latency.slowest.retain(|request| u128::from(request.parts.total_ns()) >= over.as_nanos());
    out.result(&latency.slowest, || match latency.slowest.as_slice() {
        [] => "No slow requests in the last half hour.".into(),
        requests => out.table(
            &["ANSWERED", "KIND", "AT", "LENGTH", "TOOK", "LONGEST PARTS", "LAST COPY"],
            requests.iter().map(|request| row(request, &nodes)),
        ),
    })
}

fn row(request: &SlowRequest, nodes: &[NodeInfo]) -> Vec<String> {
    let SlowRequest { at_ms, write, offset, length, parts, disk } = request;
    let kind = if *write { "write" } else { "read" };
    let mut longest: Vec<_> = parts.named().collect();
    longest.sort_by_key(|(_, ns)| std::cmp::Reverse(*ns));
    let longest: Vec<_> = longest.iter().take(3).map(|(name, ns)| format!("{name} {}", time(*ns))).collect();
    let times = [time(parts.total_ns()), longest.join(", ")];
    let head = vec![local(*at_ms), kind.into(), offset.to_string(), show_size(*length)];
    [head, times.to_vec(), vec![disk.map_or("-".into(), |disk| place(disk, nodes))]].concat()
}

fn place(disk: DiskId, nodes: &[NodeInfo]) -> String {
    let node = nodes.iter().find(|node| node.disks.contains(&disk));
    node.map_or_else(|| format!("disk {disk}"), |node| format!("disk {disk} on {}", node.name))
}

/// Three digits, in the unit that fits.
fn time(ns: u64) -> String {
    let us = ns as f64 / 1000.0;
    match us {
        0.0..10.0 => format!("{us:.1} us"),
        10.0..10_000.0 => format!("{us:.0} us"),
        _ if us < 10_000_000.0 => format!("{:.0} ms", us / 1000.0),
        _ => format!("{:.0} s", us / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::time;

    #[test]
    fn times_are_shown_in_the_unit_that_fits() {
        let shown = [0, 850, 12_345, 9_999_400, 12_000_000, 61_000_000_000].map(time);
        assert_eq!(shown, ["0.0 us", "0.8 us", "12 us", "9999 us", "12 ms", "61 s"]);
    }
}
