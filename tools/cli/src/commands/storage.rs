//! `levee volume set` and `levee type set`: the disk class and the number of copies.

use crate::cli::{SetType, SetVolume};
use crate::errors::Usage;
use crate::output::{Output, local};
use anyhow::{Context, Result, ensure};
use levee_api_client::MetaClient;
use levee_host::settings::{min_copies_for, settings};
use levee_proto::api::{DiskIdentity, StorageSettings, UpdateVolume, VolumeInfo, VolumeType};

pub async fn set_volume(meta: &MetaClient, args: &SetVolume, out: &Output) -> Result<()> {
    let wanted @ StorageSettings { class, copies } = args.storage.settings();
    let identity = wanted_identity(meta, args).await?;
    let (min_copies, keeps_storage) = (args.min_copies, wanted.is_empty() && args.min_copies.is_none());
    copies.map(|copies| min_copies_for(copies, min_copies)).transpose()?;
    let is_empty = keeps_storage && identity.is_none();
    ensure!(
        !is_empty,
        Usage("nothing to change: give --class, --copies or --min-copies, or --serial or --wwid".into())
    );
    let volume = meta
        .update_volume(&args.name, &UpdateVolume { class, copies, min_copies, identity, ..Default::default() })
        .await?;
    out.result(&volume, || match volume.identity.as_deref().filter(|_| keeps_storage) {
        Some(it) => format!("Volume {} has the serial number {} and the WWID {}.", volume.name, it.serial, it.wwid),
        None => describe(&volume),
    })
}

async fn wanted_identity(meta: &MetaClient, args: &SetVolume) -> Result<Option<Box<DiskIdentity>>> {
    if args.serial.is_none() && args.wwid.is_none() {
        return Ok(None);
    }
    let current = meta.volume(&args.name).await?.identity;
    let mut identity =
        current.with_context(|| format!("'{}' is read-only, and has no identifiers to set", args.name))?;
    if let Some(serial) = &args.serial {
        identity.serial.clone_from(serial);
    }
    if let Some(wwid) = &args.wwid {
        let wwid = wwid.to_ascii_lowercase();
        // The forms of lsblk and of Linux's sysfs. A T10 designator would take precedence in some tools.
        (identity.wwid, identity.scsi_serial) = (wwid.trim_start_matches("0x").trim_start_matches("naa.").into(), None);
    }
    identity.check().map_err(Usage)?;
    Ok(Some(identity))
}

pub async fn set_type(meta: &MetaClient, args: &SetType) -> Result<VolumeType> {
    let wanted = args.storage.settings();
    ensure!(args.clear || !wanted.is_empty(), Usage("nothing to change: give --class, --copies or --clear".into()));
    let known = meta.volume_types().await?.into_iter().find(|known| known.name == args.name);
    let kept = known.filter(|_| !args.clear).map(|known| known.storage).unwrap_or_default();
    Ok(meta.set_type_storage(&args.name, &wanted.or(kept)).await?)
}

/// The volume's settings, and what follows from them.
pub fn describe(volume: &VolumeInfo) -> String {
    let name = &volume.name;
    let mut text = format!("Volume {name} is set to {}.", settings(volume));
    if volume.storage_change.is_some() {
        text += &format!(" Its chunks follow in the background; `levee volume show {name}` has the progress.");
    }
    text += match (volume.copies, volume.min_copies) {
        (2, 2) => {
            "\nWrites go to both copies, or to one while the meta servers have recorded that the other is behind."
        }
        (copies, min_copies) if copies == min_copies => {
            "\nWrites need all of its copies, so they wait while one is unreachable."
        }
        (_, 1) => "\nWith min-copies 1, it can be opened after a crash only while all of its copies are reachable.",
        _ => "",
    };
    text
}

/// The lines of `levee volume show`.
pub fn lines(volume: &VolumeInfo) -> Vec<String> {
    let mut lines: Vec<_> = volume.class.iter().map(|class| format!("Disk class  {}", class.name())).collect();
    if let Some(change) = &volume.storage_change {
        let done = volume.chunks.saturating_sub(change.chunks_left.unwrap_or(volume.chunks));
        let (target, since) = (settings(volume), local(change.started_ms));
        lines.push(format!("Changing    to {target} since {since}: {done} of {} chunks done", volume.chunks));
        lines.extend(change.paused.iter().map(|why| format!("Paused      {why}")));
    }
    lines
}
