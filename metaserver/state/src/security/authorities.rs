//! Securing a cluster, and rotating its certificate authority.

use crate::limits::FIRST_TOKEN_LIFE_S;
use crate::machine::{Change, SECURITY, Security, State, conflict, invalid};
use levee_proto::api::*;
use serde::{Deserialize, Serialize};

/// Gives an open cluster its first authority and its first token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secure {
    pub authority: Authority,
    pub key: Secret,
    pub admin_hash: String,
    pub stage: SecurityStage,
}

impl Change for Secure {
    type Answer = ();
    const LEVEL: u32 = SECURITY;
    const OF_CLUSTER: bool = true;

    fn validate(&self) -> Result<(), Problem> {
        let is_hash = self.admin_hash.len() == 64 && self.admin_hash.bytes().all(|b| b"0123456789abcdef".contains(&b));
        if is_hash { Ok(()) } else { Err(invalid("admin_hash must be a SHA-256 in lower-case hexadecimal")) }
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        if state.is_secured() {
            return Err(conflict("the cluster has a CA already: `levee security status` shows it"));
        }
        let created_ms = state.clock_ms();
        let expires_ms = created_ms.saturating_add(FIRST_TOKEN_LIFE_S * 1000);
        let admin = TokenInfo { name: FIRST_TOKEN.into(), role: Role::Admin, project: None, created_ms, expires_ms };
        state.tables.security = Some(Box::new(Security {
            trust: Trust::first(self.authority.clone(), self.stage),
            keys: [(self.authority.id.clone(), self.key.clone())].into(),
            issued: Default::default(),
            tokens: [(self.admin_hash.clone(), admin)].into_iter().collect(),
            invitations: Default::default(),
            audit: Default::default(),
        }));
        state.tell(EventKind::Cluster, "cluster", format!("has the CA {}", self.authority.id));
        Ok(())
    }
}

/// Takes one step of securing the cluster or of a rotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeTrust {
    pub request: TakeStep,
    /// The authority that is added, and its key.
    pub new: Option<(Authority, Secret)>,
    /// The meta servers that there are.
    pub members: Vec<u64>,
}

impl Change for ChangeTrust {
    type Answer = ();
    const LEVEL: u32 = SECURITY;
    const OF_CLUSTER: bool = true;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        self.check(state)?;
        let (now_ms, security) = (state.clock_ms(), state.security_mut()?);
        let trust = &mut security.trust;
        let text = match self.request.step {
            SecurityStep::UseTls => {
                trust.stage = SecurityStage::Switching;
                "uses TLS between its daemons".into()
            }
            SecurityStep::Enforce => {
                trust.stage = SecurityStage::Enforced;
                "refuses callers without a credential".into()
            }
            SecurityStep::AddAuthority => {
                let (authority, key) = self.new.as_ref().ok_or_else(|| invalid("the new CA is missing"))?;
                security.keys.insert(authority.id.clone(), key.clone());
                trust.authorities.push(authority.clone());
                format!("also trusts the CA {}", authority.id)
            }
            SecurityStep::SwitchAuthority => {
                trust.signer = trust.authorities[1].id.clone();
                format!("signs with the CA {}", trust.signer)
            }
            SecurityStep::RetireAuthority => {
                let old = trust.authorities.remove(0).id;
                security.keys.remove(&old);
                format!("no longer trusts the CA {old}")
            }
        };
        security.trust_changed(now_ms);
        state.tell(EventKind::Cluster, "cluster", text);
        Ok(())
    }
}

impl ChangeTrust {
    fn check(&self, state: &State) -> Result<(), Problem> {
        let (next, command) = next_step(&state.security()?.trust);
        if self.request.step != next {
            return Err(conflict(format!("this is not the next step: `levee security {command}` is")));
        }
        let daemons = state.security_info(&self.members).daemons;
        let mut behind = daemons.iter().filter(|daemon| daemon.state == CertificateState::Behind);
        // Trusting one more authority locks nobody out.
        match behind.next().filter(|_| !self.request.force && next != SecurityStep::AddAuthority) {
            None => Ok(()),
            Some(first) => Err(conflict(format!(
                "{} has not followed the previous step, and would be locked out: start it, or add --force",
                first.principal
            ))),
        }
    }
}

/// The only step that is possible, and the command that takes it.
fn next_step(trust: &Trust) -> (SecurityStep, &'static str) {
    match (trust.stage, trust.authorities.get(1)) {
        (SecurityStage::Open | SecurityStage::Preparing, _) => (SecurityStep::UseTls, "enable"),
        (SecurityStage::Switching, _) => (SecurityStep::Enforce, "enable"),
        (SecurityStage::Enforced, None) => (SecurityStep::AddAuthority, "ca add"),
        (SecurityStage::Enforced, Some(new)) if new.id != trust.signer => (SecurityStep::SwitchAuthority, "ca switch"),
        (SecurityStage::Enforced, Some(_)) => (SecurityStep::RetireAuthority, "ca retire"),
    }
}

impl State {
    /// The trust settings, and the private key of the authority that signs; an error in an open cluster.
    pub fn signer(&self) -> Result<(Trust, Secret), Problem> {
        let Security { trust, keys, .. } = self.security()?;
        let key = keys.get(&trust.signer).ok_or_else(|| conflict("the key of the CA is missing"))?;
        Ok((trust.clone(), key.clone()))
    }
}
