//! Keeps the node's certificate, its grants, and what it knows about those of others up to date.
//!
//! Nothing here expires while the meta servers are unreachable, so guests' I/O does not depend on them.

use super::complaint::{Complaint, RETRY};
use super::meta::MetaError;
use super::node::Node;
use anyhow::{Result, bail};
use levee_client::enrolment::Applicant;
use levee_proto::api::{Attachments, Principal, Roster};
use levee_trust::Keyring;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// How long one request for the roster waits for a change.
const ROSTER_WAIT: Duration = Duration::from_secs(20);
/// Between two such requests. A grant is believed for one or two of these after its attachment has ended.
const ROSTER_PAUSE: Duration = Duration::from_millis(500);

pub struct Identity {
    node: Rc<Node>,
    keyring: Keyring,
    applicant: Applicant,
    /// Of the roster that is in effect.
    mark: u64,
    /// Those of the newest roster. They take effect after the pause, so that a gateway that learns of its end at the
    /// same moment can finish its requests. Otherwise its guest would wait until the gateway gives up on them.
    pending: Option<Attachments>,
}

impl Identity {
    /// Gets credentials and the first roster. Without that, the cores would believe grants that ended long ago.
    pub async fn start(node: Rc<Node>) -> Result<Identity> {
        let mut applicant =
            Applicant::new(node.meta.http.clone(), Principal::Node(node.args.name.clone()), Vec::new())?;
        applicant.start(node.args.credentials.as_deref(), &node.meta.members.in_order()).await?;
        let mut identity =
            Identity { keyring: node.meta.http.keyring.clone(), node, applicant, mark: 0, pending: None };
        let Some(keys) = identity.keyring.keys() else { return Ok(identity) };
        if let Err(why) = keys.myself() {
            bail!("{why}: check this host's clock, or join again with a token from `levee node token`");
        }
        let mut complaint = Complaint::default();
        loop {
            match identity.node.meta.roster(0, Duration::ZERO).await {
                Ok(roster) => {
                    identity.follow(roster)?;
                    identity.end_grants();
                    return Ok(identity);
                }
                Err(MetaError::Refused(problem)) => bail!("the cluster rejects this node: {problem}"),
                Err(why) => complaint.say(&format!("waiting to join: {why}")),
            }
            sleep(RETRY).await;
        }
    }

    /// Runs once the node has joined.
    pub async fn keep_current(&mut self) -> Infallible {
        let mut complaint = Complaint::default();
        loop {
            if let Err(why) = self.catch_up().await {
                complaint.say(&format!("credentials: {why}"));
            }
            sleep(ROSTER_PAUSE).await;
            self.end_grants();
        }
    }

    fn end_grants(&mut self) {
        if let Some(attachments) = self.pending.take() {
            self.keyring.change_grants(|grants| grants.attachments = attachments);
        }
    }

    fn follow(&mut self, roster: Roster) -> Result<()> {
        self.pending = Some(roster.attachments);
        Ok(roster.trust.iter().try_for_each(|trust| self.keyring.follow(trust))?)
    }

    async fn catch_up(&mut self) -> Result<()> {
        let roster = match self.node.meta.roster(self.mark, ROSTER_WAIT).await {
            // The heartbeats complain about that.
            Err(MetaError::Unreachable(_)) => return Ok(()),
            roster => roster?,
        };
        let (mark, is_secured) = (roster.mark, roster.trust.is_some());
        self.follow(roster)?;
        let meta = &self.node.meta;
        if is_secured && self.keyring.keys().is_none() {
            self.applicant.renew(&meta.members.in_order()).await?;
        }
        if is_secured && self.keyring.keys().is_some_and(|keys| keys.is_due()) {
            // The renewal tells the meta servers that the next step may be taken, so the grants come first.
            meta.fetch_grants(self.node.id()).await?;
            self.applicant.renew(&meta.members.in_order()).await?;
        }
        self.mark = mark;
        Ok(())
    }
}
