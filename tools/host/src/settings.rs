//! A volume's disk class and number of copies.

use crate::errors::Usage;
use levee_proto::api::{ClassChoice, DEFAULT_COPIES, StorageSettings, VolumeInfo, default_min_copies};

/// The default, or what was asked for if that is possible. Without `copies`, the meta servers choose them.
pub fn min_copies_for(copies: impl Into<Option<u8>>, wanted: Option<u8>) -> Result<u8, Usage> {
    let copies = copies.into().unwrap_or(DEFAULT_COPIES);
    let min_copies = wanted.unwrap_or(default_min_copies(copies));
    if min_copies > copies {
        return Err(Usage(format!("--min-copies {min_copies} is more than --copies {copies}")));
    }
    Ok(min_copies)
}

pub fn settings(volume: &VolumeInfo) -> StorageSettings {
    StorageSettings { class: Some(ClassChoice::of(volume.class)), copies: Some(volume.copies) }
}

/// Whether the volume has these settings.
pub fn has(volume: &VolumeInfo, wanted: StorageSettings) -> bool {
    wanted.or(settings(volume)) == settings(volume)
}
