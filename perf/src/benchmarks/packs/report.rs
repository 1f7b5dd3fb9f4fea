//! The figures of a run, and their table.

use levee_harness::spread::Spread;
use levee_proto::units::show_size;
use serde::Serialize;

/// A figure of a packed volume, and its baseline.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Pair<T> {
    pub plain: T,
    pub packed: T,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Stored {
    /// Without blocks of zeros.
    pub data_bytes: u64,
    pub disk_bytes: Pair<u64>,
}

/// Mean latencies at depth 1 in each round.
#[derive(Clone, Debug, Serialize)]
pub struct Reads {
    pub healthy_us: Vec<Pair<f64>>,
    pub one_down_us: Vec<Pair<f64>>,
    /// Only blocks that have to be decoded.
    pub degraded_us: Vec<Pair<f64>>,
}

/// Lists have an entry for each round. Parts that were not run are empty.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Figures {
    pub size: u64,
    pub random_data: Option<Stored>,
    pub image: Option<Stored>,
    pub accepted_bytes: Option<Pair<u64>>,
    pub write_iops: Vec<Pair<f64>>,
    pub reads: Option<Reads>,
    pub longest_write_ms: Vec<Pair<f64>>,
    pub tiered_write_iops: Vec<Pair<f64>>,
}

fn ratios(rounds: &[Pair<f64>]) -> impl Iterator<Item = f64> {
    rounds.iter().map(|pair| pair.packed / pair.plain)
}

fn line(name: &str, result: &str, target: &str, detail: &str) -> String {
    format!("{name:<46} {result:<22} {target:<15} {detail}\n")
}

fn show(Spread { median, min, max, .. }: Spread) -> String {
    format!("{median:.2} ({min:.2} to {max:.2})")
}

fn ratio_line(name: &str, rounds: &[Pair<f64>], target: &str, unit: &str) -> Option<String> {
    let median = |of: fn(&Pair<f64>) -> f64| Spread::of(rounds.iter().map(of)).map(|spread| spread.median);
    let detail = format!("{:.0} against {:.0} {unit}", median(|pair| pair.packed)?, median(|pair| pair.plain)?);
    Some(line(name, &show(Spread::of(ratios(rounds))?), target, &detail))
}

fn stored_line(name: &str, Stored { data_bytes, disk_bytes }: Stored, target: &str) -> String {
    let per_byte = |bytes: u64| format!("{:.2}", bytes as f64 / data_bytes as f64);
    let detail = format!("{} with three copies; {} of data", per_byte(disk_bytes.plain), show_size(data_bytes));
    line(name, &per_byte(disk_bytes.packed), target, &detail)
}

impl Figures {
    pub fn table(&self) -> String {
        let mut out = line("seven daemons, 4+2", "result", "target", "figures");
        out.extend(self.random_data.map(|it| stored_line("bytes on disks per byte of random data", it, "at most 1.6")));
        out.extend(self.image.map(|it| stored_line("bytes on disks per byte of the image", it, "at most 0.8")));
        out.extend(self.accepted_bytes.map(|Pair { plain, packed }| {
            let detail = format!("{} against {}", show_size(packed), show_size(plain));
            line(
                "accepted data / three copies",
                &format!("{:.2}", packed as f64 / plain as f64),
                "at least 1.7",
                &detail,
            )
        }));
        out.extend(ratio_line("4 KiB random writes / plain", &self.write_iops, "at least 0.9", "IOPS"));
        if let Some(reads) = &self.reads {
            out.extend(ratio_line("read latency / remote replica", &reads.healthy_us, "at most 1.5", "us"));
            out.extend(ratio_line("the same with one daemon down", &reads.one_down_us, "", "us"));
            out.extend(ratio_line("the same for degraded reads alone", &reads.degraded_us, "at most 3", "us"));
        }
        let longest = |of: fn(&Pair<f64>) -> f64| Spread::of(self.longest_write_ms.iter().map(of));
        out.extend(longest(|pair| pair.packed).zip(longest(|pair| pair.plain)).map(|(packed, plain)| {
            let detail = format!("median of rounds {:.0} ms; {:.0} ms without packing", packed.median, plain.max);
            line("longest write during packing", &format!("{:.0} ms", packed.max), "at most 100 ms", &detail)
        }));
        out.extend(ratio_line(
            "writes with slow cold disks / SSDs alone",
            &self.tiered_write_iops,
            "at least 0.9",
            "IOPS",
        ));
        out
    }
}
