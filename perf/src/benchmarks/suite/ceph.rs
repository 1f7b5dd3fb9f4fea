//! Ceph as it comes: three storage daemons on the same disk, and qemu-storage-daemon as their client.

use super::qsd::StorageDaemon;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Starts and ends the cluster.
const SCRIPT: &str = "perf/scripts/ceph-peer";

/// A running cluster whose image is served. Ended when dropped; its directory goes, too.
pub struct Ceph {
    dir: PathBuf,
    client: Option<StorageDaemon>,
}

impl Ceph {
    pub fn start(dir: &Path, port: u16) -> Result<Ceph> {
        let ended = script("start").arg(dir).arg(port.to_string()).stdout(Stdio::null()).status();
        ensure!(ended.with_context(|| format!("cannot run {SCRIPT} here"))?.success(), "Ceph does not start");
        let mut ceph = Ceph { dir: dir.to_path_buf(), client: None };
        let conf = dir.join("ceph.conf");
        let image = format!("driver=rbd,node-name=disk,pool=rbd,image=bench,conf={},cache.direct=on", conf.display());
        ceph.client = Some(StorageDaemon::export(&dir.join("image.sock"), &[&image])?);
        Ok(ceph)
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.join("image.sock")
    }

    /// The storage daemons and their client, each with its process id.
    pub fn daemons(&self) -> Result<Vec<(String, i32)>> {
        let osds = (0..3).map(|id| {
            let path = self.dir.join(format!("osd.{id}.pid"));
            let pid = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
            let pid = pid.trim().parse().with_context(|| format!("{} is no number", path.display()))?;
            Ok((format!("osd.{id}"), pid))
        });
        osds.chain(self.client.iter().map(|client| Ok(("qsd".into(), client.pid())))).collect()
    }
}

impl Drop for Ceph {
    fn drop(&mut self) {
        drop(self.client.take());
        // What could not be ended is ended by the next start.
        let _ = script("stop").arg(&self.dir).status();
    }
}

fn script(what: &str) -> Command {
    let mut command = Command::new(SCRIPT);
    command.arg(what);
    command
}
