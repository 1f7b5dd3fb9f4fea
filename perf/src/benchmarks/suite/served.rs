//! Load on a system that is reached through vhost-user sockets.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use levee_harness::interrupt;
use levee_harness::load::{self, LoadOptions, LoadReport, Pattern, Until};
use levee_harness::process::user_and_system_time;

use crate::results::{DaemonCpu, Measured, Workload};

pub struct Served {
    /// One for each volume.
    pub sockets: Vec<PathBuf>,
    /// Bytes under load in each volume.
    pub area: u64,
    /// Name and id of each process whose CPU time counts.
    pub daemons: Vec<(String, i32)>,
}

impl Served {
    pub fn load(&self, workload: &Workload, until: Until) -> Result<LoadReport> {
        self.load_on(&self.sockets, workload, until)
    }

    fn load_on(&self, sockets: &[PathBuf], workload: &Workload, until: Until) -> Result<LoadReport> {
        interrupt::check()?;
        let Workload { pattern, block, depth, queues, .. } = *workload;
        let (socket, area) = (PathBuf::new(), Some(self.area));
        load::run_on(&LoadOptions { block, queues, area, ..LoadOptions::new(socket, pattern, depth, until) }, sockets)
    }

    /// Writes and then reads the whole area of each volume.
    pub fn prepare(&self) -> Result<()> {
        for socket in self.sockets.chunks(1) {
            for pattern in [Pattern::Write, Pattern::Read] {
                let workload = Workload::new(pattern, 128 << 10, 8);
                self.load_on(socket, &workload, Until::Covered).context("preparing the volume")?;
            }
        }
        Ok(())
    }

    pub fn measure(&self, workload: &Workload, time: Duration) -> Result<Measured> {
        let cpu_times = || self.daemons.iter().map(|(_, pid)| user_and_system_time(*pid)).collect::<Result<Vec<_>>>();
        let before = cpu_times()?;
        let report = self.load(workload, Until::Elapsed(time))?;
        let daemons = self.daemons.iter().zip(before).zip(cpu_times()?).map(|(((name, _), before), after)| {
            let per_io = |i: usize| after[i].saturating_sub(before[i]).as_secs_f64() * 1e6 / report.ios.max(1) as f64;
            DaemonCpu { name: name.clone(), user_us: per_io(0), system_us: per_io(1) }
        });
        let daemons: Vec<_> = daemons.collect();
        Ok(Measured {
            ios: report.ios,
            iops: report.iops,
            p50_us: report.latency_us.p50,
            p99_us: report.latency_us.p99,
            p999_us: report.latency_us.p999,
            cpu_us_per_io: daemons.iter().map(|daemon| daemon.user_us + daemon.system_us).sum(),
            distribution_us: report.distribution_us,
            daemons,
            invalid: None,
        })
    }
}
