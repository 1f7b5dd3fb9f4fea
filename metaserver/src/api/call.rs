//! A call of the API: what its handler, and whatever works for it, needs to know.

use crate::app::App;
use crate::error::Error;
use crate::leader::space;
use crate::limits::SPACE_WAIT;
use crate::measurement::Measurement;
use crate::origin::Origin;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use levee_leader::observed::fullness;
use levee_meta_state::{Change, Command, State};
use levee_proto::NodeId;
use levee_proto::api::{CapacityLevel, DiskClass, Problem, ProblemKind, Scope};
use std::convert::Infallible;
use std::ops::Deref;
use std::sync::Arc;

/// This member, and who asks it.
pub struct Call {
    app: Arc<App>,
    pub origin: Origin,
}

impl Deref for Call {
    type Target = App;

    fn deref(&self) -> &App {
        &self.app
    }
}

impl FromRequestParts<Arc<App>> for Call {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Call, Infallible> {
        Ok(Call { app: app.clone(), origin: parts.extensions.get().cloned().unwrap_or_default() })
    }
}

impl Call {
    /// What the caller may see, or has asked to see.
    pub fn scope(&self) -> Scope<'_> {
        Scope(self.origin.actor.project().or(self.origin.project.as_deref()))
    }

    /// What volumes take. Only the leader knows which daemons to ask.
    pub async fn measurement(&self) -> Arc<Measurement> {
        space::recent(&self.app, SPACE_WAIT).await
    }

    /// Commits the command, as this call's; see [`Proposer::propose`](crate::raft::Proposer::propose).
    pub async fn propose<C: Change + Into<Command>>(&self, command: C) -> Result<C::Answer, Problem> {
        self.proposer.propose(&self.origin, command).await
    }

    /// Whether the caller is a storage daemon for which `is_own` does not hold, even in the newest state.
    pub async fn is_other_node(&self, is_own: impl Fn(&State, NodeId) -> bool) -> Result<bool, Error> {
        let Some(name) = self.origin.actor.node() else { return Ok(false) };
        let holds = || self.replicated.read(|state| state.node_id(name).map(|node| is_own(state, node)));
        if holds() == Ok(true) {
            return Ok(false);
        }
        self.barrier.pass().await?;
        Ok(!holds()?)
    }

    /// Refuses such a daemon.
    pub async fn check_own(&self, is_own: impl Fn(&State, NodeId) -> bool) -> Result<(), Error> {
        if self.is_other_node(is_own).await? { Err(self.not_own()) } else { Ok(()) }
    }

    /// Refuses a storage daemon that speaks for another node.
    pub async fn check_node(&self, node: NodeId) -> Result<(), Error> {
        self.check_own(|_, own| own == node).await
    }

    pub fn not_own(&self) -> Error {
        let who = self.origin.actor.name();
        Error::new(ProblemKind::Forbidden, format!("{who} may speak only for itself, its disks and its volumes"))
    }

    /// Refuses what would take more while the cluster counts as full.
    pub fn check_room(&self, what: impl FnOnce() -> String) -> Result<(), Error> {
        self.check_room_in(None, what)
    }

    /// The same for a volume that may be restricted to a class, which must have room too.
    pub fn check_room_in(&self, class: Option<DiskClass>, what: impl FnOnce() -> String) -> Result<(), Error> {
        if self.origin.is_repeated() {
            return Ok(());
        }
        let info = self.observed_state(|state, observed, _| fullness::info(state, observed));
        let of_class =
            info.classes.into_iter().find(|one| Some(one.class) == class && one.level == CapacityLevel::Full);
        match info.detail.filter(|_| info.level == CapacityLevel::Full).or(of_class.and_then(|one| one.detail)) {
            None => Ok(()),
            Some(detail) => Err(Error::new(ProblemKind::NoSpace, format!("{}: {detail}", what()))),
        }
    }
}
