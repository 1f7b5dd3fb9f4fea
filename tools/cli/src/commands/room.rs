//! Has the meta servers check that an import or a restore fits, before anything is changed.
//!
//! Each command first tries a bound that costs nothing. Only if that does not fit, it reads its source to count.

use crate::cli::Place;
use anyhow::Result;
use levee_api_client::MetaClient;
use levee_host::job::this_command;
use levee_host::temporary_attach::{Borrow, frees_overwritten};
use levee_host::transfer::Difference;
use levee_proto::api::{BulkWrite, JobKind, ProblemKind, VolumeInfo, VolumeJob};

/// So many more bytes in a volume.
pub fn adding(volume: &VolumeInfo, bytes: u64) -> BulkWrite {
    BulkWrite { bytes, copies: volume.copies, class: volume.class, ..BulkWrite::default() }
}

/// An overwrite of the volume as it is.
pub fn overwriting(volume: &VolumeInfo, Difference { added, replaced, erased }: Difference) -> BulkWrite {
    match frees_overwritten(volume) {
        true => BulkWrite { freed: erased, ..adding(volume, added) },
        false => adding(volume, added + replaced),
    }
}

pub async fn fits(meta: &MetaClient, write: &BulkWrite) -> Result<bool> {
    match meta.check_bulk_write(write).await {
        Err(error) if error.is(ProblemKind::NoSpace) => Ok(false),
        checked => Ok(checked.map(|()| true)?),
    }
}

/// For comparing a volume with its new content. It stays as complete or incomplete as it is.
pub fn to_compare<'a>(meta: &'a MetaClient, volume: &'a VolumeInfo, place: &Place) -> Borrow<'a> {
    let borrow = Borrow::to_overwrite(meta, volume, place.into());
    // Only an import can use a volume whose import is unfinished.
    match volume.unfinished_import() {
        Some(_) => Borrow { goes_on: true, ..borrow },
        None => Borrow { kind: JobKind::Export, ..borrow },
    }
}

/// The volume as it was checked, with the mark that a comparison has left on an unfinished one.
pub async fn after_comparison(meta: &MetaClient, volume: &VolumeInfo) -> Result<VolumeInfo> {
    let is_own = |job: &VolumeJob| job.by == this_command();
    let own = meta.volume(&volume.name).await?.job.filter(|job| is_own(job) && volume.unfinished_import().is_some());
    Ok(VolumeInfo { job: own.or_else(|| volume.job.clone()), ..volume.clone() })
}
