//! Kinds of volumes against a plain one.

use std::time::Duration;

use anyhow::Result;
use levee_harness::command::program;
use levee_harness::load::Pattern::{Randread, Randwrite, Read, Write};
use levee_harness::load::{self, LoadOptions, Until};

use super::rig::{Rig, VOLUME_SIZE, small};
use super::{HostOptions, Row};
use crate::results::Workload;

const DISK_SIZE: u64 = 6 << 30;
/// A limit that is never reached.
const LIMIT: &str = "--iops 5000000";
/// Blocks that are overwritten before each snapshot: 4 % of the volume.
const CHANGED_BLOCKS: u64 = VOLUME_SIZE / 4096 / 25;

const KINDS: [(&str, &str); 6] = [
    ("limited", "a limit that is never reached"),
    ("encrypted", "encrypted"),
    ("snapshots", "30 snapshots"),
    ("clone", "clone"),
    ("generation-4", "clone of the fourth generation"),
    ("typical", "encrypted clone, limit, 7 snapshots"),
];

pub(super) fn measure(options: &HostOptions) -> Result<Vec<Row>> {
    let rig = Rig::start(program("levee")?, options.base_port, 1, DISK_SIZE)?;
    create_volumes(&rig)?;
    let stream = |pattern| Workload::new(pattern, 128 << 10, 8);
    let mut rows = Vec::new();
    // Reads come first, because writes replace a clone's inherited blocks.
    for workload in [small(Randread, 64), stream(Read), small(Randwrite, 64), stream(Write)] {
        let iops = |volume| rig.load(volume, &workload, options.time).map(|report| report.iops);
        rows.extend(options.rows([format!("{}: plain volume, IOPS", workload.name)], || Ok([iops("plain")?]))?);
        for (volume, kind) in KINDS {
            let pair = || iops("plain").and_then(|plain| Ok([iops(volume)? / plain]));
            rows.extend(options.rows([format!("{}: {kind} / plain", workload.name)], pair)?);
        }
    }
    Ok(rows)
}

fn create_volumes(rig: &Rig) -> Result<()> {
    for (name, options) in [("limited", ""), ("encrypted", "--encrypt"), ("snapshots", ""), ("generation-0", "")] {
        rig.create_filled(name, VOLUME_SIZE, options)?;
    }
    take_snapshots(rig, "snapshots", 30)?;
    for parent in 0..4 {
        take_snapshots(rig, &format!("generation-{parent}"), 1)?;
        rig.levee(&format!("volume detach generation-{parent} --force"))?;
        rig.create(&format!("generation-{}", parent + 1), VOLUME_SIZE, &format!("--from generation-{parent}@s0"))?;
    }
    rig.create("clone", VOLUME_SIZE, "--from generation-0@s0")?;
    rig.create("typical", VOLUME_SIZE, "--from generation-0@s0 --encrypt")?;
    take_snapshots(rig, "typical", 7)?;
    ["limited", "typical"].iter().try_for_each(|name| rig.levee(&format!("qos set {name} {LIMIT}")))
}

fn take_snapshots(rig: &Rig, volume: &str, count: usize) -> Result<()> {
    for n in 0..count {
        let changes = rig.options(volume, &small(Randwrite, 32), Duration::ZERO);
        load::run(&LoadOptions { until: Until::Requests(CHANGED_BLOCKS), ..changes })?;
        rig.levee(&format!("snapshot create {volume}@s{n}"))?;
    }
    Ok(())
}
