//! What the decision about failovers needs to know.

use super::view::View;
use crate::limits::MAX_SERVED;
use levee_meta_state::Sight;
use levee_proto::api::ServeState;
use levee_proto::{NodeId, VolumeId};
use std::time::Duration;

impl Sight for View<'_> {
    fn silence(&self, node: NodeId) -> Option<Duration> {
        self.observed.is_heard(node).then(|| self.observed.silence(node, self.now))
    }

    fn is_reached(&self, node: NodeId) -> bool {
        self.runs_outdated(node)
            || self.observed.views_of(node, self.now).iter().any(|(from, link)| link.up && self.is_up(*from))
    }

    fn is_maintained(&self, node: NodeId) -> bool {
        View::is_maintained(self, node)
    }

    fn has_room(&self, node: NodeId) -> bool {
        self.is_up(node) && self.state.served_or_awaited(node) < MAX_SERVED
    }

    fn is_served(&self, volume: VolumeId) -> bool {
        self.observed.report(self.state, volume).is_some_and(|report| report.state == ServeState::Serving)
    }

    fn was_used(&self, volume: VolumeId) -> bool {
        let report = self.observed.report(self.state, volume);
        report.is_some_and(|report| report.front_end.used)
    }
}
