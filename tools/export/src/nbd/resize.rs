//! `NBD_CMD_RESIZE`. An export never shrinks, because other connections may still use its end.

use super::catalog::Catalog;
use crate::disk::Disk;
use crate::limits::{BLOCK, RESIZE_TIME};
use nix::errno::Errno;
use std::cmp::Ordering;
use std::rc::Rc;
use tracing::warn;

/// A connection's permission to enlarge its export.
pub struct Resizer {
    pub catalog: Rc<dyn Catalog>,
    pub export: String,
}

impl Resizer {
    /// Returns when the new part can be used.
    pub async fn resize(&self, disk: &Disk, size: u64) -> Result<(), Errno> {
        match size.cmp(&disk.size()) {
            Ordering::Less => Err(Errno::EPERM),
            Ordering::Equal => Ok(()),
            Ordering::Greater if !size.is_multiple_of(BLOCK.into()) => Err(Errno::EINVAL),
            Ordering::Greater => {
                tokio::time::timeout(RESIZE_TIME, self.enlarge(disk.clone(), size)).await.unwrap_or(Err(Errno::EIO))
            }
        }
    }

    async fn enlarge(&self, mut disk: Disk, size: u64) -> Result<(), Errno> {
        let is_granted = self.catalog.enlarge(&self.export, size).await.map_err(|error| {
            warn!("cannot enlarge '{}' for a client: {error:#}", self.export);
            Errno::EIO
        })?;
        if !is_granted {
            return Err(Errno::ENOSPC);
        }
        while disk.size() < size {
            disk.grown().await.ok_or(Errno::EIO)?;
        }
        Ok(())
    }
}
