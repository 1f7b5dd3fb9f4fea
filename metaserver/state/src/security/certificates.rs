//! Which daemon gets a certificate, and revocation.

use crate::limits::MAX_TOKENS;
use crate::machine::{Change, Invitation, Issued, SECURITY, State, conflict, not_found, unauthenticated, unavailable};
use levee_proto::api::*;
use serde::{Deserialize, Serialize};

/// Stores a join token. It replaces earlier ones for the same daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invite {
    pub principal: Principal,
    pub hash: String,
    pub expires_ms: u64,
}

impl Change for Invite {
    type Answer = ();
    const LEVEL: u32 = SECURITY;
    // The secret is not stored, so an answer cannot be repeated.
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let (now_ms, invitations) = (state.earliest_ms(), &mut state.security_mut()?.invitations);
        invitations.retain(|_, other| other.expires_ms > now_ms && other.principal != self.principal);
        if invitations.len() >= MAX_TOKENS {
            return Err(conflict(format!("there are {MAX_TOKENS} join tokens: wait until some have expired")));
        }
        let Invite { principal, hash, expires_ms } = self.clone();
        invitations.insert(hash, Invitation { principal, expires_ms, used_for: None });
        Ok(())
    }
}

/// Why a daemon is believed to be who it says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proof {
    JoinToken {
        hash: String,
        public_key: String,
    },
    /// It has shown its certificate with this serial number.
    Certificate(u64),
    /// It is a node of an open cluster that is being secured.
    Open,
}

/// Records a certificate. It is handed out only after this is committed, so that a revocation covers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certify {
    pub principal: Principal,
    pub proof: Proof,
    /// The proposer's clock.
    pub serial: u64,
    /// The version of the trust settings that the daemon confirms.
    pub trust: u64,
}

impl Certify {
    /// Whether it would be accepted. The proposer asks first, so that strangers cannot write to the log.
    pub fn check(&self, state: &State) -> Result<(), Problem> {
        let (security, principal) = (state.security()?, &self.principal);
        let is_proven = match (&self.proof, principal) {
            (Proof::JoinToken { hash, public_key }, _) => security.invitations.get(hash).is_some_and(|invitation| {
                let is_unused = invitation.used_for.as_ref().is_none_or(|key| key == public_key);
                invitation.principal == *principal && invitation.expires_ms > self.serial && is_unused
            }),
            (Proof::Certificate(serial), _) => !security.trust.is_revoked(principal, *serial),
            (Proof::Open, Principal::Node(name)) => {
                let is_taken = security.issued.get(principal).is_some_and(|issued| issued.trust > 0);
                security.trust.stage < SecurityStage::Enforced && !is_taken && state.node_id(name).is_ok()
            }
            (Proof::Open, Principal::Meta(_)) => false,
        };
        if !is_proven {
            let command = principal.to_string().replace('/', " token ");
            return Err(unauthenticated(format!(
                "{principal} needs a join token of its own, neither used nor expired: `levee {command}` makes one"
            )));
        }
        match security.trust.is_revoked(principal, self.serial) {
            true => Err(unavailable("the leader's clock is behind the last revocation: try again in a moment")),
            false => Ok(()),
        }
    }
}

impl Change for Certify {
    type Answer = ();
    const LEVEL: u32 = SECURITY;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        self.check(state)?;
        let security = state.security_mut()?;
        let serial = security.issued.get(&self.principal).map_or(0, |issued| issued.serial).max(self.serial);
        security
            .issued
            .insert(self.principal.clone(), Issued { serial, trust: self.trust.min(security.trust.version) });
        if let Proof::JoinToken { hash, public_key } = &self.proof
            && let Some(invitation) = security.invitations.get_mut(hash)
        {
            invitation.used_for = Some(public_key.clone());
            state.tell(EventKind::Cluster, "cluster", format!("has accepted a join token of {}", self.principal));
        }
        Ok(())
    }
}

impl Change for RevokeCertificates {
    type Answer = ();
    const LEVEL: u32 = SECURITY;
    const OF_CLUSTER: bool = true;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let (principal, security) = (&self.principal, state.security()?);
        let is_known = match principal {
            Principal::Node(name) => state.node_id(name).is_ok(),
            Principal::Meta(id) => state.tables.members.contains_key(id),
        };
        let is_invited = security.invitations.values().any(|invitation| invitation.principal == *principal);
        let was_certified = security.issued.contains_key(principal) || security.trust.revoked.contains_key(principal);
        if !is_known && !is_invited && !was_certified {
            return Err(not_found(format!("{principal} is unknown: `levee security status` lists the daemons")));
        }
        let (earliest_ms, now_ms) = (state.earliest_ms(), state.clock_ms());
        state.security_mut()?.revoke(principal, earliest_ms, now_ms);
        state.note(
            EventKind::Cluster,
            Severity::Warning,
            "cluster",
            format!("has revoked the certificates of {principal}"),
        );
        Ok(())
    }
}

impl State {
    /// `members`: the meta servers that there are.
    pub fn security_info(&self, members: &[u64]) -> SecurityInfo {
        let Ok(security) = self.security() else {
            return SecurityInfo { stage: SecurityStage::Open, authorities: vec![], signer: None, daemons: vec![] };
        };
        let trust = &security.trust;
        let daemon = |principal: Principal| {
            let issued = security.issued.get(&principal);
            let state = match issued {
                Some(issued) if issued.trust == trust.version => CertificateState::Current,
                None if trust.revoked.contains_key(&principal) => CertificateState::Revoked,
                _ => CertificateState::Behind,
            };
            let expires_ms = issued.map(|issued| issued.serial.saturating_add(CERTIFICATE_LIFE_MS));
            DaemonSecurity { principal, state, expires_ms }
        };
        let nodes =
            self.tables.nodes.values().filter(|node| !node.removed).map(|node| Principal::Node(node.name.clone()));
        SecurityInfo {
            stage: trust.stage,
            authorities: trust.authorities.clone(),
            signer: Some(trust.signer.clone()),
            daemons: members.iter().copied().map(Principal::Meta).chain(nodes).map(daemon).collect(),
        }
    }
}
