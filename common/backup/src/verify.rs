//! Reads every object of some backups once, names the backups that cannot be restored, and records the damage.

use crate::catalog::Event;
use crate::crew::Crew;
use crate::hash::Hash;
use crate::limits::{MAX_DATA, MAX_UNREACHABLE};
use crate::manifest::Backup;
use crate::read::split;
use crate::repository::Repository;
use crate::store::Damaged;
use anyhow::Result;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// An object without which a backup cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    pub backup: String,
    pub problem: String,
    /// False if the store has failed the request, so that the object may be intact.
    pub is_certain: bool,
}

#[derive(Debug, Default)]
pub struct Verified {
    pub findings: Vec<Finding>,
    /// Maps and data objects with a problem.
    pub bad_objects: usize,
    /// Why the damage is not recorded in the repository, and so will not be healed.
    pub unrecorded: Option<anyhow::Error>,
}

struct Problem {
    text: String,
    is_certain: bool,
    /// The affected parts of a data object's content.
    lost: Vec<Range<usize>>,
}

#[derive(Default)]
struct Results {
    good: BTreeSet<Hash>,
    bad: BTreeMap<Hash, Problem>,
    unreachable: usize,
}

impl Results {
    fn note(&mut self, object: Hash, outcome: Result<(), (anyhow::Error, Vec<Range<usize>>)>) -> Result<()> {
        let Err((error, lost)) = outcome else {
            self.good.insert(object);
            return Ok(());
        };
        let is_certain = Damaged::caused(&error);
        self.unreachable += usize::from(!is_certain);
        if self.unreachable > MAX_UNREACHABLE {
            return Err(error.context("too many objects cannot be fetched"));
        }
        self.bad.insert(object, Problem { text: format!("{error:#}"), is_certain, lost });
        Ok(())
    }
}

fn whole(error: anyhow::Error) -> (anyhow::Error, Vec<Range<usize>>) {
    (error, std::iter::once(0..MAX_DATA).collect())
}

impl Repository {
    /// Works on a read-only repository, too.
    pub async fn verify(&self, backups: &[Backup]) -> Result<Verified> {
        let known = self.catalog().await.map(|catalog| catalog.damaged).unwrap_or_default();
        let maps: BTreeSet<Hash> = backups.iter().flat_map(|backup| backup.maps.values().copied()).collect();
        let mut results = self.read_objects(&maps).await?;
        let mut causes = BTreeMap::new();
        for map in maps.into_iter().filter(|_| !results.bad.is_empty()).collect::<Vec<_>>() {
            causes.insert(map, self.bad_objects_of(map, &mut results).await?);
        }
        let mut findings = vec![];
        for backup in backups {
            let objects: BTreeSet<&Hash> = backup.maps.values().filter_map(|map| causes.get(map)).flatten().collect();
            // The objects of a deleted backup may have been cleaned up.
            if !objects.is_empty() && !self.find(&backup.name).await.is_ok_and(|found| found.as_ref() != Some(backup)) {
                findings.extend(objects.into_iter().map(|object| {
                    let Problem { text, is_certain, .. } = &results.bad[object];
                    Finding { backup: backup.name.clone(), problem: text.clone(), is_certain: *is_certain }
                }));
            }
        }
        // An object that could not be fetched is written again too: it may never be readable.
        let damaged: Vec<Hash> = results.bad.keys().filter(|object| !known.contains(object)).copied().collect();
        let unrecorded = self.record_objects(Event::Damaged, &damaged).await.err();
        // These only save work later.
        let _ = self.record_objects(Event::Healed, &Vec::from_iter(known.intersection(&results.good).copied())).await;
        let _ = self.repair_description().await;
        Ok(Verified { findings, bad_objects: results.bad.len(), unrecorded })
    }

    async fn read_objects(&self, maps: &BTreeSet<Hash>) -> Result<Results> {
        let (mut results, mut seen, mut crew) = (Results::default(), BTreeSet::new(), Crew::downloads());
        for name in maps {
            let map = self.map(*name).await;
            let objects = map.as_ref().map(|map| map.objects()).unwrap_or_default();
            results.note(*name, map.map(drop).map_err(whole))?;
            for object in objects.into_iter().filter(|object| seen.insert(*object)).collect::<Vec<_>>() {
                let repository = self.clone();
                let read = async move {
                    let outcome = match repository.salvage_data(object).await {
                        Ok(decoded) if decoded.lost.is_empty() => Ok(()),
                        Ok(decoded) => Err((repository.damaged_data(object), decoded.lost)),
                        Err(error) => Err(whole(error)),
                    };
                    Ok((object, outcome))
                };
                if let Some((object, outcome)) = crew.start(read).await? {
                    results.note(object, outcome)?;
                }
            }
        }
        while let Some((object, outcome)) = crew.next().await? {
            results.note(object, outcome)?;
        }
        Ok(results)
    }

    /// The map itself if it is bad, or else the objects whose lost parts it uses. It is read again, because all maps of
    /// a repository may not fit into memory.
    async fn bad_objects_of(&self, name: Hash, results: &mut Results) -> Result<BTreeSet<Hash>> {
        if results.bad.contains_key(&name) {
            return Ok([name].into());
        }
        let map = match self.map(name).await {
            Ok(map) => map,
            Err(error) => {
                results.good.remove(&name);
                return results.note(name, Err(whole(error))).map(|()| [name].into());
            }
        };
        let runs = map.regions().flat_map(|(_, runs)| runs);
        let is_hit = |run: &&_| {
            let crate::map::Run { object, .. } = run;
            results.bad.get(object).is_some_and(|problem| split(run, &problem.lost).iter().any(|(_, is_lost)| *is_lost))
        };
        Ok(runs.filter(is_hit).map(|run| run.object).collect())
    }
}
