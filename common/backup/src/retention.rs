//! Which backups a retention rule may delete.
//!
//! A rule applies to the backups that its owner has made of one volume, whatever names the volume has had. Their order
//! is that of the snapshots' versions, which no clock affects.

use crate::limits::CLOCK_TOLERANCE;
use crate::manifest::{Backup, Owner};
use crate::repository::Repository;
use anyhow::Result;

pub struct Retention<'a> {
    pub owner: &'a Owner,
    /// Whether a backup without an owner counts as one of this owner, by its name. 0.2.0 recorded no owners.
    pub adopts: &'a (dyn Fn(&str) -> bool + Sync),
    /// Selects the backups to keep by their times, the newest first.
    pub choose: &'a (dyn Fn(&[u64]) -> Vec<bool> + Sync),
}

impl Repository {
    /// The backups older than `newest` that the rule does not keep. Unreadable ones are neither returned nor counted.
    pub async fn expired(&self, newest: &Backup, rule: &Retention<'_>) -> Result<Vec<Backup>> {
        let mut backups = self.inventory().await?.backups;
        backups.retain(|backup| {
            let is_owned = backup.owner.as_ref().map_or_else(|| (rule.adopts)(&backup.name), |it| it == rule.owner);
            let is_same = backup.disk.is_of_same_volume(&newest.disk) || mutant!("retention ignores the volume");
            is_owned && is_same && backup.disk.version < newest.disk.version
        });
        backups.sort_by_key(|backup| std::cmp::Reverse(backup.disk.version));
        let times: Vec<u64> = [newest].into_iter().chain(&backups).map(|backup| backup.disk.created_ms).collect();
        let kept = kept(&times, self.host.now_ms(), rule.choose);
        Ok(backups.into_iter().zip(&kept[1..]).filter(|(_, kept)| !**kept).map(|(backup, _)| backup).collect())
    }
}

/// Where times contradict their order, either side may be the wrong one. So the rule is also applied without those that
/// seem too late, and without those that seem too early, and what any of the three keeps is kept.
fn kept(times: &[u64], now_ms: u64, choose: &dyn Fn(&[u64]) -> Vec<bool>) -> Vec<bool> {
    let mut limit = now_ms.saturating_add(CLOCK_TOLERANCE.as_millis() as u64);
    let not_late: Vec<usize> = (0..times.len())
        .filter(|at| {
            limit = limit.min(times[*at]);
            limit == times[*at]
        })
        .collect();
    let mut limit = 0;
    let mut not_early: Vec<usize> = (0..times.len())
        .rev()
        .filter(|at| {
            limit = limit.max(times[*at]);
            limit == times[*at]
        })
        .collect();
    not_early.reverse();
    let mut kept = choose(times);
    for some in [not_late, not_early] {
        let chosen = choose(&some.iter().map(|at| times[*at]).collect::<Vec<_>>());
        some.into_iter().zip(chosen).for_each(|(at, is_chosen)| kept[at] |= is_chosen);
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;

    #[test]
    fn a_wrong_time_costs_no_other_backup_its_place() {
        let last_two = |times: &[u64]| (0..times.len()).map(|age| age < 2).collect();
        let kept_days = |days: &[u64]| {
            let times: Vec<u64> = days.iter().map(|day| day * DAY).collect();
            days.iter().zip(kept(&times, 50 * DAY, &last_two)).filter(|(_, k)| *k).map(|(d, _)| *d).collect::<Vec<_>>()
        };
        assert_eq!(kept_days(&[50, 49, 48, 47]), [50, 49]);
        assert_eq!(kept_days(&[900, 49, 48, 47]), [900, 49, 48]);
        assert_eq!(kept_days(&[50, 900, 48, 47]), [50, 900, 48]);
        assert_eq!(kept_days(&[1, 49, 48, 47]), [1, 49, 48]);
        assert_eq!(kept_days(&[50, 49, 1, 47, 46]), [50, 49]);
    }
}
