//! What a daemon tells the meta servers of its volumes, and which nodes it watches for them: as little as they need.
//!
//! One leader hears all nodes twice a second. Of most volumes there is nothing new to say, and what changes all the
//! time need not be told every time. Every node could watch every other one, but that makes hundreds of links for each
//! of hundreds of nodes.

use levee_proto::api::{Findings, FrontEndReport, Heartbeat, HeartbeatAck, VolumeLoad, VolumeReport};
use levee_proto::{NodeId, VolumeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How old the meta servers' figures of a volume may get while they change all the time: its load, and what was copied.
const FIGURES_AGE: Duration = Duration::from_secs(2);
/// Bytes of reports in one heartbeat: half of what a request may have; the rest is for what else it says.
const MAX_REPORTS: usize = 1 << 20;
/// In a cluster of so many others a node watches all of them.
const ALL_WATCHED: usize = 16;

/// What the meta servers were told of the volumes of a node.
#[derive(Default)]
pub struct Told {
    /// They have heard of all of them.
    all: bool,
    volumes: BTreeMap<VolumeId, (VolumeReport, Instant)>,
}

/// What one heartbeat says of volumes.
#[derive(Debug, Default, PartialEq)]
pub struct News {
    pub only_news: bool,
    pub volumes: Vec<VolumeReport>,
    pub gone: Vec<VolumeId>,
}

impl Told {
    /// What is to be told of the volumes that are served, in one heartbeat or, if there is a lot to say, in several.
    pub fn news(&self, served: Vec<VolumeReport>, now: Instant) -> Vec<News> {
        let ids: BTreeSet<VolumeId> = served.iter().map(|report| report.volume).collect();
        let gone = self.volumes.keys().filter(|id| self.all && !ids.contains(id)).copied().collect();
        let mut parts = vec![News { only_news: self.all, volumes: vec![], gone }];
        let mut room = MAX_REPORTS;
        for report in served.into_iter().filter(|report| !self.all || self.is_news(report, now)) {
            let size = serde_json::to_vec(&report).map_or(0, |json| json.len() + 1);
            if size > room {
                parts.push(News { only_news: true, ..News::default() });
                room = MAX_REPORTS;
            }
            room = room.saturating_sub(size);
            parts.last_mut().into_iter().for_each(|part| part.volumes.push(report.clone()));
        }
        parts
    }

    fn is_news(&self, report: &VolumeReport, now: Instant) -> bool {
        let Some((told, at)) = self.volumes.get(&report.volume) else { return true };
        told != report
            && (now.saturating_duration_since(*at) >= FIGURES_AGE || without_figures(told) != without_figures(report))
    }

    /// A heartbeat was answered. Whether the next one may wait: the leader may be another one, which has to hear of all
    /// volumes.
    pub fn answered(&mut self, beat: Heartbeat, answer: &HeartbeatAck, now: Instant) -> bool {
        if answer.tell_all {
            *self = Told::default();
            return false;
        }
        if !beat.only_news {
            *self = Told { all: true, ..Told::default() };
        }
        beat.gone.iter().for_each(|volume| drop(self.volumes.remove(volume)));
        self.volumes.extend(beat.volumes.into_iter().map(|report| (report.volume, (report, now))));
        true
    }
}

/// A report without what changes all the time.
fn without_figures(report: &VolumeReport) -> VolumeReport {
    VolumeReport {
        load: VolumeLoad::default(),
        copied_bytes: 0,
        scrubbed_blocks: 0,
        findings: report.findings.as_deref().map(|it| Box::new(Findings { scrub_next: 0, ..it.clone() })),
        front_end: FrontEndReport { seconds: 0, ..report.front_end.clone() },
        ..report.clone()
    }
}

/// The nodes that `node` watches, of all that store data, in order: all, if they are few. Else those that follow it at
/// distances of 1, 2, 4 and so on: each is watched by as many, and not only by its neighbours.
pub fn watched(node: NodeId, all: &[NodeId]) -> Vec<NodeId> {
    let others: Vec<NodeId> = all.iter().copied().filter(|id| *id != node).collect();
    if others.len() <= ALL_WATCHED {
        return others;
    }
    let next = others.partition_point(|id| *id < node);
    let distances = std::iter::successors(Some(1), |distance| Some(distance * 2));
    let steps = distances.take_while(|distance| *distance <= others.len());
    steps.map(|distance| others[(next + distance - 1) % others.len()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(volume: u64) -> VolumeReport {
        let report = serde_json::json!({
            "volume": volume, "epoch": 1, "state": "serving", "healthy_chunks": 1, "degraded_chunks": 0,
        });
        serde_json::from_value(report).unwrap()
    }

    fn answer(told: &mut Told, news: News, now: Instant, tell_all: bool) -> bool {
        let News { only_news, volumes, gone } = news;
        let beat = Heartbeat { only_news, volumes, gone, ..Heartbeat::default() };
        told.answered(beat, &HeartbeatAck { revision: 1, tell_all, shares: vec![], space: None }, now)
    }

    /// The one heartbeat that there is to be.
    fn one(told: &Told, served: &[VolumeReport], now: Instant) -> News {
        let mut parts = told.news(served.to_vec(), now);
        assert_eq!(parts.len(), 1);
        parts.remove(0)
    }

    #[test]
    fn only_what_has_changed_is_told_again() {
        let (mut told, now) = (Told::default(), Instant::now());
        let mut served = vec![report(1), report(2)];
        let first = one(&told, &served, now);
        assert_eq!(first, News { only_news: false, volumes: served.clone(), gone: vec![] });
        assert!(answer(&mut told, first, now, false));
        let nothing = News { only_news: true, ..News::default() };
        assert_eq!(one(&told, &served, now), nothing);

        // Figures can wait, a state cannot.
        served[0].load.load.reads = 7;
        assert_eq!(one(&told, &served, now), nothing);
        assert_eq!(one(&told, &served, now + FIGURES_AGE).volumes, served[..1]);
        served[0].degraded_chunks = 1;
        assert_eq!(one(&told, &served, now).volumes, served[..1]);
        assert_eq!(one(&told, &served[1..], now).gone, [VolumeId(1)]);
    }

    #[test]
    fn a_leader_that_has_heard_nothing_is_told_all() {
        let (mut told, now) = (Told::default(), Instant::now());
        let served = vec![report(1)];
        let first = one(&told, &served, now);
        answer(&mut told, first, now, false);
        let news = one(&told, &served, now);
        assert!(!answer(&mut told, news, now, true), "it is told at once");
        assert_eq!(one(&told, &served, now), News { only_news: false, volumes: served, gone: vec![] });
    }

    #[test]
    fn what_is_too_much_for_one_heartbeat_is_told_in_several() {
        let size = serde_json::to_vec(&report(1000)).unwrap().len() + 1;
        let served: Vec<_> = (1000..1001 + (MAX_REPORTS / size) as u64).map(report).collect();
        let parts = Told::default().news(served.clone(), Instant::now());
        assert_eq!(parts.iter().map(|part| part.only_news).collect::<Vec<_>>(), [false, true]);
        assert_eq!(parts.into_iter().flat_map(|part| part.volumes).collect::<Vec<_>>(), served);
    }

    #[test]
    fn every_node_is_watched_by_some() {
        let nodes = |count: u32| (1..=count).map(|n| NodeId(n * 3)).collect::<Vec<_>>();
        assert_eq!(watched(NodeId(3), &nodes(3)), [NodeId(6), NodeId(9)]);
        assert_eq!(watched(NodeId(1), &nodes(3)).len(), 3, "one that stores nothing watches, too");
        let all = nodes(300);
        let mut by: BTreeMap<NodeId, usize> = BTreeMap::new();
        for node in &all {
            let watched = watched(*node, &all);
            assert!(!watched.contains(node));
            watched.into_iter().for_each(|id| *by.entry(id).or_default() += 1);
        }
        assert_eq!(by.len(), 300);
        assert!(by.values().all(|count| *count == 9), "{by:?}");
    }
}
