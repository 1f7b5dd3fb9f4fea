//! A directory in memory, for clusters that are measured without a real disk.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use levee_harness::cluster::Environment;

/// Makes a daemon access its disk files on tmpfs through a memory mapping.
pub const MEMORY_DISKS: Environment = &[("LEVEE_MEMORY_DISKS", "1")];

pub const ROOT: &str = "/dev/shm";
const PREFIX: &str = "levee-bench-";

/// Frees the memory of runs that were killed.
fn remove_orphans() {
    for entry in std::fs::read_dir(ROOT).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let pid = name.to_str().and_then(|name| name.strip_prefix(PREFIX)?.split_once('-')?.0.parse::<u32>().ok());
        if pid.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists()) {
            // It may be another user's.
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

/// Deleted when dropped, also after a failure.
pub struct TmpfsDir(PathBuf);

impl TmpfsDir {
    /// The port distinguishes the clusters of one process.
    pub fn create(base_port: u16) -> Result<TmpfsDir> {
        remove_orphans();
        let path = PathBuf::from(format!("{ROOT}/{PREFIX}{}-{base_port}", std::process::id()));
        DirBuilder::new().mode(0o700).create(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(TmpfsDir(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TmpfsDir {
    fn drop(&mut self) {
        // Destroying a cluster has already deleted it.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}
