//! The workloads of the suite, in groups that `--workloads` selects.

use anyhow::{Result, ensure};
use levee_harness::load::Pattern::{self, Mixed, Randread, Randwrite, Read, Write};

use crate::results::{Setup, Workload};

/// The most virtqueues that a workload uses.
pub const QUEUES: usize = 4;
/// The queue depths that the default workloads lack.
const SWEEP: [usize; 7] = [2, 4, 8, 16, 64, 128, 256];

fn small(pattern: Pattern, depth: usize) -> Workload {
    Workload::new(pattern, 4 << 10, depth)
}

fn groups() -> Vec<(&'static str, Vec<Workload>)> {
    let random = |depth, setup| [Randwrite, Randread].map(|pattern| small(pattern, depth).on(setup));
    let streams = |block| [Write, Read].map(|pattern| Workload::new(pattern, block, 8));
    let basic = [small(Randwrite, 1), small(Randwrite, 32), small(Randread, 1), small(Randread, 32)];
    let sweep = SWEEP.into_iter().flat_map(|depth| random(depth, Setup::Standard));
    let unwritten = [32, 1].map(|depth| small(Randread, depth).on(Setup::Unwritten));
    vec![
        ("default", [&basic[..], &streams(128 << 10)].concat()),
        ("sweep", sweep.map(|workload| Workload { sweep: true, ..workload }).collect()),
        ("streams", streams(1 << 20).into()),
        ("mixed", vec![small(Mixed, 32)]),
        ("queues", random(32, Setup::Standard).map(|workload| workload.with_queues(QUEUES)).into()),
        ("volumes", random(4, Setup::ManyVolumes).into()),
        ("diskless", basic.map(|workload| workload.on(Setup::Diskless)).into()),
        ("cores", random(32, Setup::TwoCores).into()),
        ("full", vec![small(Randwrite, 32).on(Setup::Full)]),
        ("fragmented", vec![Workload::new(Read, 128 << 10, 8).on(Setup::Fragmented)]),
        ("memory", [&random(64, Setup::Memory)[..], &random(64, Setup::MemoryTwoCores), &unwritten].concat()),
    ]
}

/// Each group with its workloads, for `--help`.
pub fn help() -> String {
    let line = |(group, workloads): (&str, Vec<Workload>)| {
        let names: Vec<_> = workloads.into_iter().map(|workload| workload.name).collect();
        format!("\n  {group:<11} {}", names.join(" "))
    };
    format!("Groups and their workloads:{}", groups().into_iter().map(line).collect::<String>())
}

/// The named workloads and groups, ordered by setup.
pub fn select(names: &[&str]) -> Result<Vec<Workload>> {
    let all: Vec<_> = groups().into_iter().flat_map(|(group, all)| all.into_iter().map(move |w| (group, w))).collect();
    let matches = |name: &str, (group, workload): &(&str, Workload)| ["all", group, &workload.name].contains(&name);
    for name in names {
        ensure!(all.iter().any(|entry| matches(name, entry)), "there is no workload '{name}'\n{}", help());
    }
    let selected = all.into_iter().filter(|entry| names.iter().any(|name| matches(name, entry)));
    let mut selected: Vec<_> = selected.map(|(_, workload)| workload).collect();
    selected.sort_by_key(|workload| workload.setup);
    Ok(selected)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_selects_one_workload() {
        for workload in select(&["all"]).unwrap() {
            assert_eq!(select(&[workload.name.as_str()]).unwrap(), std::slice::from_ref(&workload));
        }
        assert_eq!(select(&["mixed", "mixed-qd32", "seqread-qd8"]).unwrap().len(), 2);
        assert!(select(&["default", "randread"]).is_err());
    }
}
