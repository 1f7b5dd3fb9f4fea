//! The volume that no message names: verified load while others are attacked, and everything that a volume must be able
//! to do afterwards.

use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use levee_harness::cluster::{Attached, Cluster};
use levee_harness::load::latency::Latencies;
use levee_harness::torture::{self, Control, Report};

use super::DETACH_LIMIT;
use crate::limits::{FUZZ_AREA, FUZZ_STALL, FUZZ_VOLUME};

pub const NAME: &str = "bystander";
/// How long it is written once more, after another node has taken it over.
const AGAIN: Duration = Duration::from_secs(2);

pub struct Bystander {
    options: torture::Options,
    control: Arc<Control>,
    load: JoinHandle<Result<Report>>,
}

impl Bystander {
    /// Creates the volume and puts it under load.
    pub fn start(cluster: &Cluster, seed: u64, control: Control) -> Result<Bystander> {
        Bystander::start_at(cluster, NAME, "node-1", seed, control)
    }

    /// The same load on a daemon that is not attacked. Its latency shows what the machine's other work causes.
    pub fn start_reference(cluster: &Cluster, seed: u64) -> Result<Bystander> {
        Bystander::start_at(cluster, "reference", "node-3", seed, Control::default())
    }

    fn start_at(cluster: &Cluster, name: &str, node: &str, seed: u64, control: Control) -> Result<Bystander> {
        cluster.create_volume(name, FUZZ_VOLUME)?;
        let attached = cluster.attach_at(name, node)?;
        let options = options(&attached, seed, cluster.dir().join(format!("{name}.json")));
        let control = Arc::new(control);
        let (mine, theirs) = (options.clone(), control.clone());
        let load = std::thread::spawn(move || torture::run(&mine, &theirs));
        Ok(Bystander { options, control, load })
    }

    /// Whether its guest is served; the load's own stall limit ends it if not.
    pub fn is_served(&self) -> Result<()> {
        ensure!(!self.load.is_finished(), "the load on the bystander gave up");
        Ok(())
    }

    /// How long its requests took since this was asked last.
    pub fn take_latencies(&self) -> Latencies {
        self.control.take_latencies()
    }

    /// Ends the load, which must have found no error.
    pub fn stop(self) -> Result<Report> {
        self.control.stop();
        let Ok(report) = self.load.join() else { bail!("the thread of the load on the bystander panicked") };
        right(report?, "while others were attacked")
    }

    /// Ends the load, and has another node serve the volume: nothing may be lost, and everything must still be
    /// possible. How many requests had completed.
    pub fn survive(self, cluster: &Cluster) -> Result<u64> {
        let (options, report) = (self.options.clone(), self.stop()?);
        cluster.detach(NAME, DETACH_LIMIT)?;
        let attached = cluster.attach_at(NAME, "node-2").context("the bystander cannot be taken over")?;
        let again = torture::Options { socket: attached.socket, time: AGAIN, fresh: false, ..options };
        right(torture::run(&again, &Control::default())?, "after another node took over")?;
        cluster.verify(NAME)?;
        Ok(report.ops.total)
    }
}

/// The time that one request in a hundred took at least, milliseconds.
pub fn p99_ms(latencies: &Latencies) -> f64 {
    latencies.percentiles().p99 / 1000.0
}

pub fn right(report: Report, when: &str) -> Result<Report> {
    ensure!(report.ok(), "a volume was hurt {when}: {report:?}");
    Ok(report)
}

/// Load on a volume, from its beginning.
pub fn options(attached: &Attached, seed: u64, state: PathBuf) -> torture::Options {
    torture::Options {
        state: Some(state),
        ..torture::Options::endless(attached.socket.clone(), seed, 4, FUZZ_AREA, FUZZ_STALL)
    }
}
