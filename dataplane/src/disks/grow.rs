//! Giving a Levee disk the space that its file or device has gained.

use super::owned::OwnedDisk;
use crate::args::GrowArgs;
use anyhow::{Context, Result};
use levee_proto::units::show_size;
use std::time::Duration;

/// How long a device's lock is waited for. udev holds it while it probes a device that has changed.
const UDEV_PATIENCE: Duration = Duration::from_secs(5);

/// Carries `levee-stored grow` out.
pub fn grow(args: &GrowArgs) -> Result<()> {
    let path = args.path.display();
    let mut disk = OwnedDisk::open(&args.path, UDEV_PATIENCE).map_err(|unusable| unusable.why)?;
    let before = disk.superblock.size;
    disk.grow(args.size).with_context(|| format!("cannot grow disk {path}"))?;
    match disk.superblock.size {
        size if size == before => {
            println!("{path} stays at {}: there is no more space that it can use", show_size(size))
        }
        size => println!("{path} has grown by {} to {}", show_size(size - before), show_size(size)),
    }
    Ok(())
}
