//! Holds a caller against what a route requires.

use crate::origin::Actor;
use levee_proto::api::{Problem, ProblemKind, Role};

/// Who a caller has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The route tells nothing about the cluster.
    Nothing,
    User(Role),
    /// Storage daemons need it too. They may change only their own disks.
    UserOrNode(Role),
    /// A daemon that asks for a certificate; the handler checks its proof.
    Applicant,
    /// A storage daemon; the handler checks that it speaks for itself.
    Node,
    Member,
}

impl Need {
    pub fn is_internal(self) -> bool {
        matches!(self, Need::Applicant | Need::Node | Need::Member)
    }

    pub fn role(self) -> Option<Role> {
        if let Need::User(role) | Need::UserOrNode(role) = self { Some(role) } else { None }
    }

    pub fn check(self, actor: &Actor) -> Result<(), Problem> {
        let is_allowed = match (self, actor) {
            (Need::Nothing | Need::Applicant, _) => true,
            (Need::User(role) | Need::UserOrNode(role), Actor::User(session)) => session.role >= role,
            (Need::Node | Need::UserOrNode(_), Actor::Daemon(..)) => true,
            _ => actor.is_unrestricted(),
        };
        let detail = match (self.role(), actor) {
            _ if is_allowed => return Ok(()),
            (Some(role), Actor::User(own)) => {
                format!("this needs the role {}, and {} has the role {}", role.name(), own.name, own.role.name())
            }
            _ => format!("{} is not allowed to do this", actor.name()),
        };
        Err(Problem::new(ProblemKind::Forbidden, detail))
    }
}

/// Refuses a project's token.
pub fn check_cluster_wide(actor: &Actor) -> Result<(), Problem> {
    let Some(project) = actor.project() else { return Ok(()) };
    let detail = format!("this needs a role in the whole cluster, and {} belongs to project '{project}'", actor.name());
    Err(Problem::new(ProblemKind::Forbidden, detail))
}
