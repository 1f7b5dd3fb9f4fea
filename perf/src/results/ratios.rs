//! The ratios by which Levee's speed is judged. Each is taken within a round, so that drift of the machine cancels.

use levee_harness::spread::Spread;

use super::{BASELINE, Measured, Record, SUBJECT};
use Divisor::{Floor, OwnRun, Peer};

type Figure = (&'static str, fn(&Measured) -> f64);

const IOPS: Figure = ("IOPS", |m| m.iops);
const P50: Figure = ("p50", |m| m.p50_us);
const CPU: Figure = ("CPU time", |m| m.cpu_us_per_io);
const USER: Figure = ("user time", Measured::user_us);

/// What Levee's figure is divided by.
#[derive(Clone, Copy)]
enum Divisor {
    /// Another system under the same workload.
    Peer(&'static str),
    /// The same, plus a round trip over the loopback.
    Floor(&'static str),
    /// Levee under another workload.
    OwnRun(&'static str),
}

const RATIOS: &[(&str, Figure, Divisor)] = &[
    ("randread-qd64-mem", IOPS, Peer("qsd-null")),
    ("randwrite-qd64-mem", IOPS, Peer("qsd-null")),
    ("randread-qd32-unwritten", IOPS, Peer("qsd-null")),
    ("randread-qd64-mem2core", CPU, OwnRun("randread-qd64-mem")),
    ("randwrite-qd64-mem2core", CPU, OwnRun("randwrite-qd64-mem")),
    ("randwrite-qd32", USER, Peer(BASELINE)),
    ("randwrite-qd32", IOPS, Peer("raw-dsync")),
    ("randwrite-qd32", IOPS, Peer("raw-log")),
    ("randwrite-qd32", IOPS, Peer(BASELINE)),
    ("randwrite-qd1", P50, Floor("raw-dsync")),
    ("randwrite-qd1", P50, Floor("raw-3")),
    ("randread-qd32", IOPS, Peer("raw")),
    ("randread-qd1", P50, Peer("raw")),
    ("seqwrite-qd8", IOPS, Peer("raw-3")),
    ("seqwrite-qd8", IOPS, Peer("raw-log")),
    ("seqread-qd8", IOPS, Peer("raw")),
    ("randread-qd1-diskless", P50, Floor("raw")),
    ("randwrite-qd32-full", IOPS, OwnRun("randwrite-qd32")),
    ("seqread-qd8-fragmented", IOPS, OwnRun("seqread-qd8")),
];

/// The ratios for which the record has valid runs, each with its workload and a description.
pub fn of(record: &Record) -> Vec<(&'static str, String, Spread)> {
    let ratio = |&(workload, (name, figure), divisor): &(&'static str, Figure, Divisor)| {
        let in_round = |round: u32| {
            let value = |system, workload| {
                record.runs_of(system, workload).find(|run| run.round == round).map(|run| figure(&run.measured))
            };
            let divisor = match divisor {
                Peer(peer) => value(peer, workload)?,
                Floor(peer) => value(peer, workload)? + record.round_trips_us.get(round as usize - 1)?.p50,
                OwnRun(other) => value(SUBJECT, other)?,
            };
            Some(value(SUBJECT, workload)? / divisor)
        };
        let text = match divisor {
            Peer(other) | OwnRun(other) => format!("{name} / {other}"),
            Floor(peer) => format!("{name} / ({peer} + round trip)"),
        };
        Some((workload, text, Spread::of((1..=record.rounds()).filter_map(in_round))?))
    };
    RATIOS.iter().filter_map(ratio).collect()
}
