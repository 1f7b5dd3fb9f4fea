//! A primary gives up its recovery points when their space is needed. The next transfer is then a full copy, during
//! which the standby keeps its own newest point. A point that has not been delivered for long is replaced.

use crate::limits::MIN_STALE_POINT_MS;
use crate::machine::{Change, GIVEN_UP_POINTS, State};
use levee_proto::VolumeId;
use levee_proto::api::{Problem, Severity, SiteRole, SiteState};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

const WHY: &str = "has given up its recovery points, because the disks were full: the next transfer copies everything";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GiveUpPoints {
    pub group: Uuid,
    /// Nothing happens if this is no longer the oldest point: its space has been freed meanwhile.
    pub oldest: Uuid,
}

/// The recovery points of a primary.
pub struct HeldPoints {
    pub command: GiveUpPoints,
    pub volumes: Vec<VolumeId>,
    /// The oldest one has kept what was overwritten since this time.
    pub since_ms: u64,
    pub interval_ms: u64,
    /// No transfer is under way that would free it.
    pub is_stuck: bool,
}

impl Change for GiveUpPoints {
    type Answer = ();
    const LEVEL: u32 = GIVEN_UP_POINTS;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if state.held_points().any(|held| held.command == *self) {
            state.end_session(self.group);
            let group = state.replicated_mut(self.group);
            (group.delivered, group.problem) = (None, Some(format!("it {WHY}")));
            state.keep_points(self.group, |_, _, _| false);
            state.tell_of_group(self.group, Severity::Warning, WHY);
        }
        Ok(())
    }
}

impl State {
    /// Drops the old points of which the standby has nothing. They may be unable to complete, and a new one has their
    /// writes too. Snapshots of users stay, since the standby is to get them.
    pub(super) fn drop_stale_points(&mut self, id: Uuid, peer: &SiteState) {
        let group = self.replicated(id);
        if self.level() < GIVEN_UP_POINTS || group.role != SiteRole::Primary || peer.role != SiteRole::Standby {
            return;
        }
        let max_age_ms = MIN_STALE_POINT_MS.max(3000 * group.settings.interval_seconds);
        self.keep_points(id, |state, _, point| {
            let snapshot = |key: &Uuid| state.point_snapshot(state.replicated(id), point, *key);
            let is_hidden = point.versions.keys().filter_map(snapshot).all(|snapshot| snapshot.is_point);
            let is_wanted = peer.points.contains(&point.id) || peer.receiving == Some(point.id);
            is_wanted || !is_hidden || state.clock_ms().saturating_sub(point.current_ms) <= max_age_ms
        });
    }

    /// The points that could be given up. In other roles they hold data that the volumes lack, or decide a switch.
    pub fn held_points(&self) -> impl Iterator<Item = HeldPoints> + '_ {
        let groups = self.tables.replication.groups.iter().filter(|_| self.level() >= GIVEN_UP_POINTS);
        groups.filter(|(_, group)| group.role == SiteRole::Primary).filter_map(|(id, group)| {
            let oldest = group.points.first()?;
            Some(HeldPoints {
                command: GiveUpPoints { group: *id, oldest: oldest.id },
                volumes: group.volumes(),
                since_ms: oldest.current_ms,
                interval_ms: group.settings.interval_seconds * 1000,
                is_stuck: group.problem.is_some() || group.session.is_none(),
            })
        })
    }
}
