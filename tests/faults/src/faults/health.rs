//! Whether the cluster is whole: all daemons up, all volumes served with all of their copies.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use levee_harness::cluster::Cluster;
use serde_json::Value;

use super::volumes::Loads;

/// Pause between two looks.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// Moves that make progress may take this many times the limit. Beyond that they are taken to go in circles.
const MOVES_FACTOR: u32 = 6;

/// Name of the meta server that leads, if the meta servers can tell.
pub fn leader(cluster: &Cluster) -> Option<String> {
    let id = cluster.status().ok()?.pointer("/leader")?.as_u64()?;
    Some(format!("meta-{id}"))
}

/// Waits until the meta servers hear a node.
pub fn wait_until_up(cluster: &Cluster, node: &str, limit: Duration) -> Result<()> {
    let begun = Instant::now();
    let is_up = |status: &Value| {
        let nodes = status["nodes"].as_array()?;
        nodes.iter().any(|n| n["name"] == node && n["state"] == "up").then_some(())
    };
    while cluster.status().ok().as_ref().and_then(is_up).is_none() {
        if begun.elapsed() > limit {
            bail!("{node} was not up within {} s", limit.as_secs())
        }
        std::thread::sleep(LOOK_PAUSE);
    }
    Ok(())
}

/// What keeps the cluster from being whole.
struct Missing {
    what: String,
    /// If only moves are left: the bytes that all gateways have copied.
    copied_bytes: Option<u64>,
}

impl From<String> for Missing {
    fn from(what: String) -> Missing {
        Missing { what, copied_bytes: None }
    }
}

/// Daemons and copies must be back within the limit. A rebalance moves one copy after the other, more slowly on a busy
/// machine, so its limit counts from its last progress.
struct Deadline {
    limit: Duration,
    copied_bytes: Option<u64>,
    progressed: Duration,
}

impl Deadline {
    fn new(limit: Duration) -> Deadline {
        Deadline { limit, copied_bytes: None, progressed: Duration::ZERO }
    }

    fn has_passed(&mut self, elapsed: Duration, copied_bytes: Option<u64>) -> bool {
        if copied_bytes.is_some() && copied_bytes != self.copied_bytes {
            (self.copied_bytes, self.progressed) = (copied_bytes, elapsed);
        }
        elapsed > (self.progressed + self.limit).min(self.limit * MOVES_FACTOR)
    }
}

/// Waits until nothing is missing; an error that says what is, after `limit`. `mend` does what an operator would
/// meanwhile, and tells what it could not do yet.
pub fn wait_until_whole(
    cluster: &Cluster,
    loads: &Loads,
    volumes: &[String],
    limit: Duration,
    mut mend: impl FnMut() -> Result<Option<String>>,
) -> Result<Duration> {
    let begun = Instant::now();
    let mut deadline = Deadline::new(limit);
    loop {
        let unmended = mend()?.map(Missing::from);
        let Some(missing) = unmended.or_else(|| missing(cluster, volumes)) else { return Ok(begun.elapsed()) };
        if deadline.has_passed(begun.elapsed(), missing.copied_bytes) {
            let seconds = begun.elapsed().as_secs();
            bail!("the cluster was not whole {seconds} s after the last fault was undone: {}", missing.what)
        }
        loads.let_run(LOOK_PAUSE)?;
    }
}

/// Compares the copies of a volume; an error if they differ. An overloaded cluster that asks to try again is asked
/// again, for up to `limit`.
pub fn verify(cluster: &Cluster, volume: &str, limit: Duration) -> Result<()> {
    let begun = Instant::now();
    loop {
        match cluster.verify(volume) {
            Err(e) if e.to_string().contains("again in a moment") && begun.elapsed() < limit => {
                std::thread::sleep(LOOK_PAUSE);
            }
            done => return done.map(drop),
        }
    }
}

/// The first thing that is missing.
fn missing(cluster: &Cluster, volumes: &[String]) -> Option<Missing> {
    let status = match cluster.status() {
        Ok(status) => status,
        Err(e) => return Some(format!("{e:#}").into()),
    };
    if let Some(what) = missing_daemon(&status) {
        return Some(what.into());
    }
    let (mut moves, mut copied_bytes) = (None, 0);
    for name in volumes {
        let volume = match cluster.volume(name) {
            Ok(volume) => volume,
            Err(e) => return Some(format!("{e:#}").into()),
        };
        if let Some(what) = missing_copies(name, &volume) {
            return Some(what.into());
        }
        let count = |key: &str| volume["attachment"]["report"][key].as_u64().unwrap_or(0);
        copied_bytes += count("copied_bytes");
        if let leaving @ 1.. = count("leaving_replicas") {
            moves = Some(format!("volume {name} has {leaving} copies to be moved to other disks"));
        }
    }
    moves.map(|what| Missing { what, copied_bytes: Some(copied_bytes) })
}

fn missing_daemon(status: &Value) -> Option<String> {
    if status["leader"].is_null() {
        return Some("the meta servers have no leader".into());
    }
    let list = |key: &str| status[key].as_array().cloned().unwrap_or_default();
    if let Some(member) = list("members").iter().find(|member| member["answers"] != true) {
        return Some(format!("meta server {} does not answer", member["id"]));
    }
    let down = list("nodes").into_iter().find(|node| node["state"] != "up")?;
    Some(format!("node {} is {}", down["name"], down["state"]))
}

fn missing_copies(name: &str, volume: &Value) -> Option<String> {
    let report = &volume["attachment"]["report"];
    if report["state"] != "serving" {
        return Some(format!("volume {name} is not served: {report}"));
    }
    let degraded = report["degraded_chunks"].as_u64().unwrap_or(u64::MAX);
    if degraded > 0 {
        return Some(format!("volume {name} has {degraded} degraded chunks: {}", report["degraded"]));
    }
    let has_degraded_packs = report["packs"]["degraded"].as_u64().is_some_and(|packs| packs > 0);
    has_degraded_packs.then(|| format!("volume {name} has degraded packs: {}", report["packs"]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn whatever_is_missing_is_named() {
        let mut status = json!({
            "leader": 1,
            "members": [{ "id": 1, "answers": true }, { "id": 2, "answers": true }],
            "nodes": [{ "name": "node-1", "state": "up" }],
        });
        assert_eq!(missing_daemon(&status), None);
        status["nodes"][0]["state"] = json!("down");
        assert!(missing_daemon(&status).unwrap().contains("node-1"));
        status["members"][1]["answers"] = json!(false);
        assert_eq!(missing_daemon(&status).unwrap(), "meta server 2 does not answer");
        status["leader"] = Value::Null;
        assert!(missing_daemon(&status).unwrap().contains("no leader"));
    }

    #[test]
    fn only_moves_that_progress_extend_the_limit_and_not_for_ever() {
        let ends_at = |copied_bytes: fn(u64) -> Option<u64>| {
            let mut deadline = Deadline::new(Duration::from_secs(90));
            (0..).find(|&second| deadline.has_passed(Duration::from_secs(second), copied_bytes(second)))
        };
        assert_eq!(ends_at(|_| None), Some(91));
        assert_eq!(ends_at(|_| Some(7)), Some(91));
        assert_eq!(ends_at(|second| Some(second.min(200) / 10)), Some(291));
        assert_eq!(ends_at(|second| Some(second / 10)), Some(541));
    }

    #[test]
    fn a_volume_is_whole_when_it_is_served_with_all_copies() {
        let volume =
            |state, degraded| json!({ "attachment": { "report": { "state": state, "degraded_chunks": degraded } } });
        assert_eq!(missing_copies("v", &volume("serving", 0)), None);
        assert!(missing_copies("v", &volume("serving", 2)).unwrap().contains("2 degraded"));
        assert!(missing_copies("v", &volume("opening", 0)).unwrap().contains("not served"));
        assert!(missing_copies("v", &json!({ "attachment": null })).is_some());
        let mut packed = volume("serving", 0);
        packed["attachment"]["report"]["packs"] = json!({ "degraded": 1 });
        assert!(missing_copies("v", &packed).unwrap().contains("degraded packs"));
    }
}
