//! Volumes that share a core, against one alone.

use std::thread;
use std::time::Duration;

use anyhow::{Result, anyhow};
use levee_harness::command::program;
use levee_harness::load::Pattern::{Randread, Randwrite};
use levee_harness::load::{self, LoadOptions, LoadReport};

use super::rig::{Rig, VOLUME_SIZE, small};
use super::{HostOptions, Row};
use crate::results::Workload;

const DISK_SIZE: u64 = 3 << 30;
/// The busy volumes together are as large as the one that runs alone.
const BUSY: usize = 32;
/// A quiet neighbour, and one with enough requests for a 99th percentile.
const QUIET_IOPS: f64 = 5.0;
const PROBE_IOPS: f64 = 500.0;
/// After this time, a volume no longer counts as a neighbour, and compaction has caught up with earlier writes.
const PAUSE: Duration = Duration::from_millis(1200);

pub(super) fn measure(options: &HostOptions) -> Result<Vec<Row>> {
    let rig = Rig::start(program("levee")?, options.base_port, 1, DISK_SIZE)?;
    let many: Vec<String> = (0..BUSY).map(|n| format!("busy-{n}")).collect();
    many.iter().try_for_each(|name| rig.create_filled(name, VOLUME_SIZE / BUSY as u64, "").map(drop))?;
    ["second", "heavy"].iter().try_for_each(|name| rig.create_filled(name, VOLUME_SIZE, "").map(drop))?;
    rig.levee("qos set heavy --weight 300")?;
    let mut rows = Vec::new();
    for workload in [small(Randread, 32), small(Randwrite, 32)] {
        let cases = [
            "one volume alone, IOPS",
            "beside a neighbour with 5 IOPS / alone",
            "p99 of a neighbour with 500 IOPS above its own alone, us",
            "sum of 2 busy volumes / one alone",
            "sum of 32 busy volumes / one alone",
            "weight 300 / weight 100",
        ];
        let cases = cases.map(|case| format!("{}: {case}", workload.name));
        rows.extend(options.rows(cases, || round(&rig, &workload, options.time, &many))?);
    }
    Ok(rows)
}

fn round(rig: &Rig, workload: &Workload, time: Duration, many: &[String]) -> Result<[f64; 6]> {
    let busy = |volume: &str| rig.options(volume, workload, time);
    let paced = |rate| LoadOptions { rate: Some(rate), ..rig.options("second", &small(Randread, 1), time) };
    let sockets: Vec<_> = many.iter().map(|name| busy(name).socket).collect();
    // Both runs of a pair start on a rested disk.
    let against_one = |iops: &dyn Fn() -> Result<f64>| -> Result<[f64; 2]> {
        thread::sleep(PAUSE);
        let alone = load::run(&busy("plain"))?.iops;
        thread::sleep(PAUSE);
        Ok([alone, iops()? / alone])
    };
    let [alone, beside] = against_one(&|| Ok(together([busy("plain"), paced(QUIET_IOPS)])?[0].iops))?;
    let [_, probed] = together([busy("plain"), paced(PROBE_IOPS)])?;
    let delay = probed.latency_us.p99 - load::run(&paced(PROBE_IOPS))?.latency_us.p99;
    let [_, two] = against_one(&|| Ok(together([busy("plain"), busy("second")])?.iter().map(|it| it.iops).sum()))?;
    let [_, all] = against_one(&|| Ok(load::run_on(&busy("plain"), &sockets)?.iops))?;
    let [heavy, light] = together([busy("heavy"), busy("second")])?;
    Ok([alone, beside, delay, two, all, heavy.iops / light.iops])
}

fn together([first, second]: [LoadOptions; 2]) -> Result<[LoadReport; 2]> {
    let second = thread::spawn(move || load::run(&second));
    let first = load::run(&first);
    let second = second.join().map_err(|_| anyhow!("a load has panicked"))?;
    Ok([first?, second?])
}
