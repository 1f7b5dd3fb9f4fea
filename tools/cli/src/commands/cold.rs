//! `levee volume cold`, `levee volume pack` and `levee type cold`: cold policies, and what packs save.

use crate::cli::{ColdOptions, PackVolume, TypeCold, VolumeCold};
use crate::errors::{Found, Usage};
use crate::output::Output;
use anyhow::{Context, Result, ensure};
use indicatif::ProgressBar;
use levee_api_client::{MetaClient, wait_for};
use levee_proto::api::{ColdInfo, ColdPolicy, DEFAULT_COLD_AFTER_S, DiskClass, PackReport, VolumeInfo};
use levee_proto::units::{counted, show_size, show_time};
use serde::Serialize;
use std::time::Duration;

/// Applies the options to the present policy. Without options the policy stays as it is.
pub fn policy(options: &ColdOptions, present: Option<ColdPolicy>) -> Result<Option<ColdPolicy>, Usage> {
    if options.is_empty() {
        return Ok(present);
    }
    let code = options.code.or(present.map(|policy| policy.code));
    let code = code.ok_or_else(|| Usage("a new cold policy needs a code: add one, such as --code 4+2".into()))?;
    let class = options.cold_class.map(DiskClass::from).or(present.and_then(|policy| policy.class));
    // A hot size has no meaning once the packs are on SSDs.
    let kept_hot_bytes = present.filter(|_| class == Some(DiskClass::Hdd)).map(|policy| policy.hot_bytes);
    Ok(Some(ColdPolicy {
        code,
        after_s: options.after.or(present.map(|policy| policy.after_s)).unwrap_or(DEFAULT_COLD_AFTER_S),
        class,
        hot_bytes: options.hot_size.or(kept_hot_bytes).unwrap_or(0),
        single_parity: code.parity == 1 && (options.single_parity || present.is_some_and(|it| it.single_parity)),
    }))
}

pub async fn volume(meta: &MetaClient, args: &VolumeCold, out: &Output) -> Result<()> {
    let name = &args.name;
    let mut volume = meta.volume(name).await?;
    if args.off {
        volume = meta.set_volume_cold(name, None).await?;
    } else if !args.options.is_empty() {
        let wanted = policy(&args.options, volume.cold.as_ref().and_then(|cold| cold.policy))?;
        volume = meta.set_volume_cold(name, wanted).await?;
    }
    out.result(&volume, || {
        let cold = volume.cold.as_deref().cloned().unwrap_or_default();
        let owner = if cold.from_type { "the cold policy of its type" } else { "a cold policy" };
        let policy = cold.policy.map_or("no cold policy".into(), |policy| format!("{owner}: {}", describe(&policy)));
        let packs = if cold.packs > 0 { format!("\nIt has {}.", packs(&cold, volume.copies)) } else { String::new() };
        format!("Volume {name} has {policy}.{packs}")
    })
}

pub async fn volume_type(meta: &MetaClient, args: &TypeCold, out: &Output) -> Result<()> {
    let name = &args.name;
    let mut known = meta.volume_type(name).await?;
    if args.off {
        known = meta.set_type_cold(name, None).await?;
    } else if !args.options.is_empty() {
        known = meta.set_type_cold(name, policy(&args.options, known.cold)?).await?;
    }
    out.result(&known, || match &known.cold {
        Some(policy) => format!("Volume type {name} has a cold policy: {}.", describe(policy)),
        None => format!("Volume type {name} has no cold policy."),
    })
}

pub async fn pack(meta: &MetaClient, args: &PackVolume, out: &Output) -> Result<()> {
    let name = &args.name;
    let begun = meta.pack(name).await?;
    if !args.wait {
        let text = format!("Volume {name} is packed in the background; `levee volume show {name}` has the progress.");
        return out.result(&begun, || text);
    }
    let bar = out.spinner(format!("packing {name}"));
    let volume = wait_for_pass(meta, &begun, &bar).await?;
    bar.finish_and_clear();
    let cold = volume.cold.as_deref().cloned().unwrap_or_default();
    out.result(&volume, || match cold.packs {
        0 => format!("Volume {name} has no packs."),
        _ => format!("Volume {name} has {}.", packs(&cold, volume.copies)),
    })?;
    match &cold.problem {
        Some(why) => Err(Found(format!("volume '{name}' is not fully packed: {why}")).into()),
        None => Ok(()),
    }
}

/// A pass can take hours, so there is no timeout.
async fn wait_for_pass(meta: &MetaClient, begun: &VolumeInfo, bar: &ProgressBar) -> Result<VolumeInfo> {
    let name = &begun.name;
    let ended = wait_for(Duration::MAX, async || {
        let volume = meta.volume(name).await?;
        ensure!(volume.id == begun.id, "volume '{name}' was replaced while it was being packed");
        let running = volume.cold.as_ref().filter(|cold| cold.packing).map(|cold| cold.packs);
        let Some(packs) = running else { return Ok(Some(volume)) };
        bar.set_message(format!("packing {name}: {packs} of {} chunks are packed", volume.chunks));
        Ok(None)
    });
    ended.await?.context("the packing has not ended")
}

fn report(volume: &VolumeInfo) -> Option<&PackReport> {
    volume.attachment.as_ref()?.report.as_ref()?.packs.as_deref()
}

fn problem(volume: &VolumeInfo) -> Option<&str> {
    let reported = report(volume).and_then(|report| report.problem.as_deref());
    reported.or(volume.cold.as_ref()?.problem.as_deref())
}

pub fn describe(policy: &ColdPolicy) -> String {
    let mut text = format!("{} after {}", policy.code, show_time(policy.after_s));
    text.extend(policy.class.map(|class| format!(" on {}", class.name())));
    text.extend((policy.hot_bytes > 0).then(|| format!(", up to {} on ssd", show_size(policy.hot_bytes))));
    text
}

fn packs(cold: &ColdInfo, copies: u8) -> String {
    let (data, on_disks) = (show_size(cold.data_bytes), show_size(cold.disk_bytes));
    let replicated = cold.replicated_bytes(copies);
    let effect = match replicated.checked_sub(cold.disk_bytes) {
        Some(saved) => format!("saves {} against", show_size(saved)),
        None => format!("is {} more than", show_size(cold.disk_bytes - replicated)),
    };
    let (packs, copies) = (counted(cold.packs.into(), "pack", "packs"), counted(copies.into(), "copy", "copies"));
    format!("{packs} with {data} of data in {on_disks} on disks, which {effect} {copies}")
}

/// The lines of `levee volume show`.
pub fn lines(volume: &VolumeInfo) -> Vec<String> {
    let Some(cold) = &volume.cold else { return Vec::new() };
    let origin = if cold.from_type { ", from its type" } else { "" };
    let policy = cold.policy.map_or("none; existing packs stay".into(), |policy| describe(&policy) + origin);
    let mut lines = vec![format!("Cold policy {policy}")];
    lines.extend((cold.packs > 0).then(|| format!("Packs       {}", packs(cold, volume.copies))));
    if let Some(report) = report(volume) {
        lines.extend((report.hot > 0).then(|| format!("Hot packs   {} on ssd", report.hot)));
        let PackReport { degraded, unreadable, .. } = report;
        lines
            .extend((*degraded > 0).then(|| format!("Fragments   {degraded} packs degraded, {unreadable} unreadable")));
    }
    lines.extend(cold.packing.then(|| format!("Packing     {} of {} chunks are packed", cold.packs, volume.chunks)));
    lines.extend(problem(volume).map(|why| format!("Problem     {why}")));
    lines
}

/// The packs of all listed volumes and images, for `levee status`.
#[derive(Default, Serialize)]
pub struct PackTotals {
    count: u64,
    /// Bytes, before compression.
    data: u64,
    /// Bytes.
    on_disks: u64,
    /// Bytes, against the copies of their volumes.
    saved: u64,
    /// Volumes with a pass that is running or waiting.
    packing: u64,
}

impl PackTotals {
    pub fn of(volumes: &[VolumeInfo]) -> PackTotals {
        PackTotals::sum(volumes.iter().filter_map(|volume| Some((volume.cold.as_deref()?, volume.copies))))
    }

    /// Each item has the copies of its volume. Packs that take more than copies would reduce the savings.
    fn sum<'a>(all: impl Iterator<Item = (&'a ColdInfo, u8)>) -> PackTotals {
        let (mut totals, mut replicated) = (PackTotals::default(), 0_u64);
        for (cold, copies) in all {
            totals.count += u64::from(cold.packs);
            totals.data = totals.data.saturating_add(cold.data_bytes);
            totals.on_disks = totals.on_disks.saturating_add(cold.disk_bytes);
            totals.packing += u64::from(cold.packing);
            replicated = replicated.saturating_add(cold.replicated_bytes(copies));
        }
        PackTotals { saved: replicated.saturating_sub(totals.on_disks), ..totals }
    }

    pub fn line(&self) -> Option<String> {
        let [data, on_disks, saved] = [self.data, self.on_disks, self.saved].map(show_size);
        let mut text = format!("Packs         {}, {data} of data in {on_disks} on disks, {saved} saved", self.count);
        text.extend((self.packing > 0).then(|| format!("; packing {}", counted(self.packing, "volume", "volumes"))));
        (self.count + self.packing > 0).then(|| text + "\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packs_that_take_more_than_copies_reduce_the_savings() {
        let cold = ColdInfo { packs: 1, data_bytes: 4 << 20, disk_bytes: 6 << 20, ..ColdInfo::default() };
        assert!(packs(&cold, 3).ends_with("saves 6 MiB against 3 copies"));
        assert!(packs(&cold, 1).ends_with("is 2 MiB more than 1 copy"));
        assert_eq!(PackTotals::sum([(&cold, 1), (&cold, 3)].into_iter()).saved, 4 << 20);
        assert_eq!(PackTotals::sum([(&cold, 1)].into_iter()).saved, 0);
    }
}
