//! A directory in memory, for clusters that are measured without a real disk.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use levee_harness::cluster::Environment;

/// Makes a daemon access its disk files on tmpfs through a memory mapping.
pub const MEMORY_DISKS: Environment = &[("LEVEE_MEMORY_DISKS", "1")];

/// Deleted when dropped, also after a failure.
pub struct TmpfsDir(PathBuf);

impl TmpfsDir {
    /// The port distinguishes the clusters of one process.
    pub fn create(base_port: u16) -> Result<TmpfsDir> {
        let path = PathBuf::from(format!("/dev/shm/levee-bench-{}-{base_port}", std::process::id()));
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
