//! What operators and timers do, as the command line does it. Any command may fail; none may report a false success.

use super::model::{Complete, Content, Pinned, Run, block};
use super::world::{DAY, HOUR};
use crate::*;
use anyhow::{Context, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::sync::mpsc::channel;

const REGIONS: [u64; 3] = [0, 1, 256];
const SIZE: u64 = 258 * REGION;

fn changes(content: &Content, parts: &[Range<u64>]) -> Vec<Change> {
    let (block_size, per_region) = (BLOCK as u64, u64::from(REGION_BLOCKS));
    let mut changes = BTreeMap::new();
    for region in REGIONS {
        for part in parts {
            let first = region * per_region;
            let blocks = (part.start / block_size).max(first)..(part.end / block_size).min(first + per_region);
            if !blocks.is_empty() {
                let change = changes.entry(region).or_insert(Change { region, changed: vec![], data: vec![] });
                change.changed.push((blocks.start - first) as u16..(blocks.end - first) as u16);
                change.data.extend(content.range(blocks).map(|(at, stamp)| ((at - first) as u16, block(*stamp))));
            }
        }
    }
    changes.into_values().collect()
}

fn differences(old: &Content, new: &Content) -> Vec<Range<u64>> {
    let blocks = old.keys().chain(new.keys()).filter(|at| old.get(at) != new.get(at));
    crate::read::merged(blocks.map(|at| at * BLOCK as u64..(at + 1) * BLOCK as u64).collect())
}

impl Run {
    /// Writes to a volume, and returns the version and content of a new snapshot.
    fn snapshot(&self, volume: usize) -> (u64, Content) {
        let first = self.world.pick(&REGIONS) * u64::from(REGION_BLOCKS) + self.world.pick(&[0, 0, 3]);
        let (count, stamp) = (self.world.pick(&[1, 1, 1, 40]), self.world.below(3) as u8);
        let volume = &mut self.model().volumes[volume];
        volume.content.retain(|at, _| !(first..first + count).contains(at));
        volume.content.extend((first..first + count).filter(|_| stamp > 0).map(|at| (at, stamp)));
        volume.snapshots.push(volume.content.clone());
        (volume.snapshots.len() as u64 - 1, volume.content.clone())
    }

    /// The process is suspended for `pause_ms`, before it writes or before it commits.
    pub async fn back_up(&self, volume: usize, pause_ms: u64) -> Result<()> {
        let ((repository, client), (version, content)) = (self.client(false), self.snapshot(volume));
        let recorded = self.world.state().recorded.clone();
        repository.check().await?;
        let created_ms = repository.host.now_ms();
        let disk = Disk { volume: volume as u64, version, size: SIZE, created_ms, ..Disk::default() };
        let mut bases = repository.inventory().await?.backups;
        bases.retain(|base| base.disk.is_of_same_volume(&disk) && self.world.below(4) > 0);
        let (mut since, mut parts) = (None, vec![Range { start: 0, end: SIZE }]);
        if let Some(base) = bases.into_iter().max_by_key(|base| base.disk.version) {
            let old = self.model().volumes[volume].snapshots.get(base.disk.version as usize).cloned();
            if let Some(wide) = repository.widen(&base, &differences(&old.context("no snapshot")?, &content)).await? {
                (since, parts) = (Some(base), wide);
            }
        }
        // All volumes have had the same name.
        let new = NewBackup::plain(&format!("vm@{volume}-{version}"), disk);
        let new = NewBackup { owner: Some(Owner::Run), rewrite: self.world.below(10) == 0, ..new };
        let (sender, receiver) = channel(REGIONS.len());
        changes(&content, &parts).into_iter().for_each(|change| sender.try_send(change).unwrap());
        drop(sender);
        let early_ms = self.world.pick(&[0, pause_ms]);
        self.world.sleep(early_ms).await;
        let written = repository.write(new, since.as_ref(), receiver).await?;
        *client.resumes_ms.lock().unwrap() = self.world.state().now_ms + pause_ms - early_ms;
        client.resumed().await;
        let complete = Complete { backup: written.commit().await?, content };
        self.check_new(&complete, &recorded).await;
        if self.world.below(2) == 0 { self.apply_retention(&repository, &complete.backup).await } else { Ok(()) }
    }

    async fn check_new(&self, complete: &Complete, recorded_before: &BTreeSet<String>) {
        let (name, observer) = (&complete.backup.name, self.client(true).0);
        self.model().complete.insert(name.clone(), complete.clone());
        let lost = self.restore(&observer, complete, OnDamage::Fail).await.err().and_then(|e| Run::lost_file(&e));
        let was_known = |path: &String| recorded_before.contains(path) && self.world.state().recorded.contains(path);
        let is_right = self.damages_catalog || !lost.as_ref().is_some_and(was_known);
        self.world.require(is_right, || format!("{name} builds on {lost:?}, which was known to be damaged"));
    }

    async fn apply_retention(&self, repository: &Repository, newest: &Backup) -> Result<()> {
        let choose = |times: &[u64]| (0..times.len()).map(|age| age < 2).collect();
        let rule = Retention { owner: &Owner::Run, adopts: &|_| false, choose: &choose };
        for old in repository.expired(newest, &rule).await? {
            let is_right = old.disk.volume == newest.disk.volume && old.disk.version + 1 < newest.disk.version;
            self.world.require(is_right, || format!("retention after {} deletes {}", newest.name, old.name));
            self.delete(&old.name).await?;
        }
        Ok(())
    }

    pub async fn delete(&self, name: &str) -> Result<()> {
        self.model().complete.remove(name);
        self.model().unsure.insert(name.into());
        self.client(false).0.delete(name).await?;
        self.model().unsure.remove(name);
        Ok(())
    }

    pub async fn clean(&self, allow_empty: bool) -> Result<()> {
        let grace = Duration::from_millis(self.world.state().grace_ms);
        let _running = self.model().clean_ups.clone();
        self.client(false).0.clean(CleanOptions { grace, allow_empty, allow_missing: false }).await.map(drop)
    }

    /// Frees space as fast as the grace period allows.
    pub async fn delete_and_clean(&self) -> Result<()> {
        self.delete(&self.any_complete().context("nothing to delete")?.backup.name).await?;
        self.clean(true).await?;
        self.clean(true).await
    }

    pub async fn verify(&self) -> Result<()> {
        let (repository, hit) = (self.client(false).0, self.world.state().hit.clone());
        let Inventory { backups, unreadable } = repository.inventory().await?;
        for lost in unreadable.iter().filter(|it| it.is_missing && !self.damages_catalog) {
            // A deletion that reports an error may have failed to record itself.
            let is_right =
                hit.contains(&format!("backups/{}.json", lost.name)) || self.model().unsure.contains(&lost.name);
            self.world.require(is_right, || format!("{} counts as missing, but was deleted", lost.name));
        }
        let verified = repository.verify(&backups).await?;
        let findings = verified.findings.iter();
        let named =
            findings.clone().map(|it| it.backup.clone()).chain(unreadable.into_iter().map(|it| it.name)).collect();
        let certain = findings.clone().filter(|it| it.is_certain).map(|it| it.backup.clone()).collect();
        self.model().verdicts.push((named, certain));
        let is_recorded =
            |path: &String| verified.unrecorded.is_none() && findings.clone().any(|it| it.problem.contains(path));
        let mut state = self.world.state();
        let recorded: Vec<String> = hit.intersection(&state.hit).filter(|path| is_recorded(path)).cloned().collect();
        state.recorded.extend(recorded);
        Ok(())
    }

    pub async fn restore_any(&self) -> Result<()> {
        let of = self.any_complete().context("nothing to restore")?;
        self.restore(&self.client(false).0, &of, self.world.pick(&[OnDamage::Fail, OnDamage::Skip])).await
    }

    pub async fn restore_lazily(&self) -> Result<()> {
        let ((repository, client), of) = (self.client(false), self.any_complete().context("nothing to restore")?);
        let since_ms = self.world.state().now_ms;
        let pause_ms = self.world.pick(&[0, 0, HOUR]);
        let suspend = async {
            self.world.sleep(self.world.below(100)).await;
            *client.resumes_ms.lock().unwrap() = since_ms + pause_ms;
        };
        let begun = tokio::join!(biased; repository.begin_restore(&of.backup.name), suspend).0?;
        if begun.unrecorded.is_none() {
            self.model().pinned.push(Pinned { id: begun.id, of: of.clone(), since_ms });
        }
        self.read_lazily(&repository, begun.id, &of).await
    }

    /// A restore that was not renewed for a month keeps its data only through the backup.
    pub fn forget_expired_restores(&self) {
        let (model, now_ms) = (&mut *self.model(), self.world.state().now_ms);
        let is_intact = |name: &String| !self.world.state().hit.contains(&format!("backups/{name}.json"));
        model.pinned.retain(|it| {
            let name = &it.of.backup.name;
            now_ms < it.since_ms + 30 * DAY - HOUR || model.complete.contains_key(name) && is_intact(name)
        });
    }
}
