//! Which rare branches a campaign took: one that is never taken is not tested.

use crate::campaign::Report;
use std::collections::BTreeMap;

/// After so many seeds, everything should have happened.
const ENOUGH: u64 = 10_000;

/// Every place that counts itself (`reached!`), here and in the code that ships.
pub const PLACES: &[&str] = &[
    "a name was given to another volume",
    "a write precedes the record of its writer",
    "all segments scanned",
    "another page of a fence",
    "answer held back",
    "change of class or copies completed",
    "checkpoint written",
    "chunk freed",
    "clone flattened",
    "copies followed a gateway",
    "copies moved one by one",
    "copies moved to another class",
    "crash during a recovery",
    "disk: bad sector",
    "disk: bit flipped",
    "disk: write lost",
    "disk: write misdirected",
    "disk: write torn",
    "entries read from the log",
    "entry void at a takeover",
    "extent defragmented",
    "fast path: read repeated",
    "fast path: read",
    "fast path: write",
    "fence below the fence",
    "former user admitted",
    "former user refused",
    "gateway followed a change of copies",
    "gateway got a key",
    "group given up",
    "group of snapshots complete",
    "guest replays requests",
    "hold given up",
    "link replaced with requests under way",
    "member came back without what it had",
    "member left a chunk",
    "member lost while it owed writes",
    "merge was overwritten before it began",
    "meta servers went on with an older state",
    "migration: a borrowed volume was read",
    "migration: a standby got the volume",
    "newcomer joined a chunk",
    "newcomer wanted beside a stuck member",
    "node lost for ever",
    "open write sent again",
    "pruned versions are not hidden any more",
    "read by a gateway that was replaced",
    "read gave way to a write",
    "reader of an ancestor waited for another",
    "recovery cut a torn tail",
    "recovery fell back to the older root",
    "recovery found damage",
    "repeated write joined the first",
    "replicas asked for before the fence",
    "request after a lost page",
    "request before its fence",
    "request below the fence",
    "request waited for a chunk that was freed",
    "rollback lost with the meta servers",
    "root converted",
    "segment compacted",
    "segment continued after a start",
    "segment discarded",
    "shard failed",
    "shard filled",
    "slow disk waited for",
    "snapshot cloned",
    "snapshot deleted",
    "snapshot deletion lost with the meta servers",
    "snapshot read",
    "snapshot taken",
    "snapshots taken together",
    "space freed for a takeover",
    "space freed in a degraded chunk",
    "stored block is corrupt",
    "stored block is unreadable",
    "takeover compared entries",
    "takeover listed below the commit point",
    "unreadable entry void at a takeover",
    "volume failed back",
    "volume failed over",
    "volume restored from a backup",
    "volume rolled back",
    "write bypassed a disk in quarantine",
    "write waited for a window",
];

/// What was not reached, if there were seeds enough.
pub fn missed(report: &Report) -> Vec<&'static str> {
    let all = PLACES.iter().copied().filter(|name| !report.reached.contains_key(name));
    if report.seeds < ENOUGH { vec![] } else { all.collect() }
}

/// How often each was.
pub fn print(reached: &BTreeMap<&'static str, u64>) {
    for name in PLACES {
        println!("  {:>10}  {name}", reached.get(name).copied().unwrap_or(0));
    }
}
