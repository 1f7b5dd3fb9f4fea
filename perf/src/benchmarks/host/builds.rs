//! A plain volume against one of another build.

use anyhow::{Context, Result};
use levee_harness::command::program;
use levee_harness::load::Pattern::{Randread, Randwrite, Read, Write};

use super::rig::{Rig, small};
use super::{HostOptions, Row};
use crate::results::Workload;

const DISK_SIZE: u64 = 2 << 30;
/// Between the ports of the two clusters, which interleave.
const PORT_DISTANCE: u16 = 50;

pub(super) fn measure(options: &HostOptions) -> Result<Vec<Row>> {
    let baseline = options.baseline.as_ref().context("the part `builds` needs --baseline")?.join("levee");
    let other_port = options.base_port.checked_add(PORT_DISTANCE).context("--base-port is too high")?;
    let stream = |pattern| Workload::new(pattern, 128 << 10, 8);
    let one = [small(Randread, 1), small(Randread, 32), stream(Read), small(Randwrite, 32), stream(Write)];
    let three = [small(Randwrite, 1), small(Randwrite, 32), stream(Write)];
    let mut rows = Vec::new();
    for (nodes, copies, workloads) in [(1, "one copy", &one[..]), (3, "three copies", &three[..])] {
        let own = Rig::start(program("levee")?, options.base_port, nodes, DISK_SIZE)?;
        let other = Rig::start(baseline.clone(), other_port, nodes, DISK_SIZE)?;
        for workload in workloads {
            let iops = |rig: &Rig| rig.load("plain", workload, options.time).map(|report| report.iops);
            let cases = ["IOPS", "IOPS / baseline"].map(|figure| format!("{}, {copies}: {figure}", workload.name));
            rows.extend(options.rows(cases, || iops(&own).and_then(|own| Ok([own, own / iops(&other)?])))?);
        }
    }
    Ok(rows)
}
