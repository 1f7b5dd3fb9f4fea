//! What a site concludes from the other's role and term.

use crate::machine::{ReplicatedGroup, SITE_PROTOCOL_2, State, conflict};
use levee_probe::mutant;
use levee_proto::api::{Problem, Severity, SiteRole, SiteState};
use uuid::Uuid;

/// Finds out whether a demoted site is still demoted, since it may have been promoted again behind a broken link.
///
/// That site sends a confirmation only after the response to the last one. So the second one that arrives in a session
/// was sent after the check began, however long the link delays messages.
#[derive(Default)]
pub struct DemotionCheck {
    /// A session, and its confirmations when the check began.
    start: Option<(Option<u64>, u64)>,
}

impl DemotionCheck {
    /// Whether a promotion without force may be proposed. The first call needs the current state.
    pub fn is_passed(&mut self, state: &State, name: &str) -> bool {
        let Ok((_, group)) = state.replicated_group(name) else { return true };
        let is_planned = group.role == SiteRole::Standby && state.has_final_point(group);
        let (session, count) = (group.session.map(|it| it.id), group.session.and_then(|it| it.confirmations));
        let (first, before) = *self.start.get_or_insert((session, count.unwrap_or(0)));
        let is_confirmed = count >= Some(2 + if session == first { before } else { 0 });
        is_confirmed || !is_planned || !group.has_protocol_2 || mutant!("a promotion does not ask the other site")
    }
}

/// Whether the site with the higher term was promoted without knowing that the other leads in its own.
fn is_independent(group: &ReplicatedGroup, peer: &SiteState) -> bool {
    let (replaced, lower) = match peer.term > group.term {
        true => (peer.replaced_term, group.term),
        false => (group.replaced_term.filter(|_| peer.role.sends()), peer.term),
    };
    group.role.sends() && !group.is_own_term(peer.term) && replaced.is_some_and(|replaced| replaced < lower)
}

impl State {
    pub(crate) fn has_site_protocol_2(&self) -> bool {
        self.level() >= SITE_PROTOCOL_2
    }

    /// A higher term says nothing about which site has the guests, so both stay as they are until one rejoins.
    fn meet_rival(&mut self, id: Uuid, peer: &SiteState) {
        let group = self.replicated_mut(id);
        let (was_contested, term) = (group.is_contested(), group.term);
        (group.peer_role, group.rival_term) = (Some(peer.role), group.rival_term.max(Some(peer.term)));
        if !peer.role.sends() && group.rival_term == Some(peer.term) {
            // It has rejoined, and follows only a higher term. No point of this term has reached it.
            group.raise_term(true);
            group.points.iter_mut().filter(|point| point.term == term).for_each(|point| point.term = group.term);
        } else if !was_contested {
            self.tell_of_group(id, Severity::Error, "has two primaries: both sites were promoted");
        }
    }

    /// Refuses a site that is not the other half of this group.
    pub(super) fn check_peer(&self, id: Uuid, peer: &SiteState) -> Result<(), Problem> {
        let group = self.replicated(id);
        if peer.is_origin != group.is_origin {
            return Ok(());
        }
        Err(conflict(format!(
            "the peer of group '{}' is this very cluster: name the other site's replicator",
            group.name
        )))
    }

    /// Records what the other site says of itself.
    pub(super) fn learn_from_peer(&mut self, id: Uuid, peer: &SiteState) {
        let has_protocol_2 = self.has_site_protocol_2() && peer.has_protocol_2();
        let group = self.replicated_mut(id);
        group.has_protocol_2 = has_protocol_2;
        if has_protocol_2 && is_independent(group, peer) && !mutant!("the higher of two forced terms wins") {
            return self.meet_rival(id, peer);
        }
        if peer.term < group.term || peer.term > group.term && mutant!("a higher term is ignored") {
            return;
        }
        (group.peer_role, group.rival_term) = (Some(peer.role), None);
        if group.is_own_term(peer.term) {
            // The other site has given up its earlier terms, so a late greeting from one of them is no contest.
            group.replaced_term = group.replaced_term.map(|_| peer.term - 1);
        }
        if std::mem::replace(&mut group.term, peer.term) == peer.term || !group.role.sends() {
            return;
        }
        let last = group.points.last().filter(|point| group.role == SiteRole::Demoted && !point.is_doubtful);
        let has_arrived = |id: &Uuid| peer.points.contains(id) || mutant!("a demoted site follows at once");
        group.delivered = last.map(|point| point.id).filter(has_arrived);
        if group.delivered.is_some() {
            self.set_role(id, SiteRole::Standby);
            self.tell_of_group(id, Severity::Info, "is the standby now: the other site was promoted");
        } else {
            self.set_role(id, SiteRole::Superseded);
            self.tell_of_group(id, Severity::Error, "is superseded: the other site was promoted by force");
        }
    }
}
