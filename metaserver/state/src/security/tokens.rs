//! The tokens of operators and programs.

use crate::limits::{EXPIRED_TOKEN_MS, MAX_TOKENS};
use crate::machine::{Change, EXPIRIES, SECURITY, State, TENANTS, conflict, exists, invalid, not_found, validate_name};
use levee_proto::api::{Problem, Role, TokenInfo, shown_name};
use serde::{Deserialize, Serialize};

/// Stores the hash of a new token, and forgets expired tokens that cause no warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddToken {
    pub hash: String,
    pub info: TokenInfo,
}

impl Change for AddToken {
    type Answer = ();
    const LEVEL: u32 = SECURITY;
    // The secret is not stored, so an answer cannot be repeated.
    const TAKES_KEY: bool = false;

    fn level(&self) -> u32 {
        if self.info.project.is_some() { TENANTS } else { SECURITY }
    }

    fn validate(&self) -> Result<(), Problem> {
        if self.info.project.is_some() && self.info.role == Role::Admin {
            return Err(invalid(
                "an admin manages the whole cluster: give a project's token the role operator or viewer",
            ));
        }
        validate_name("token", &self.info.name)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        self.info.project.iter().try_for_each(|project| state.check_project(project))?;
        let keeps_expired = state.level() >= EXPIRIES && state.security()?.tokens.len() < MAX_TOKENS;
        let (now_ms, tokens, name) = (state.earliest_ms(), &mut state.security_mut()?.tokens, &self.info.name);
        if tokens.values().any(|other| other.name == *name && other.expires_ms > now_ms) {
            return Err(exists(format!("a token named '{name}' exists: choose another name, or revoke it first")));
        }
        let kept_ms = |info: &TokenInfo| {
            let is_long_lived = info.expires_ms.saturating_sub(info.created_ms) > 2 * EXPIRED_TOKEN_MS;
            if keeps_expired && is_long_lived && info.name != *name { EXPIRED_TOKEN_MS } else { 0 }
        };
        let is_over = |info: &TokenInfo| info.expires_ms.saturating_add(kept_ms(info)) <= now_ms;
        let expired: Vec<_> = tokens.iter().filter(|(_, info)| is_over(info)).map(|(hash, _)| hash.clone()).collect();
        expired.iter().for_each(|hash| drop(tokens.remove(hash)));
        if tokens.len() >= MAX_TOKENS {
            return Err(conflict(format!("there are {MAX_TOKENS} tokens: revoke some first")));
        }
        tokens.insert(self.hash.clone(), self.info.clone());
        Ok(())
    }
}

/// Forgets a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeToken {
    pub name: String,
}

impl Change for RevokeToken {
    type Answer = ();
    const LEVEL: u32 = SECURITY;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let hash = state.token_named(&self.name)?.0.clone();
        state.security_mut()?.tokens.remove(&hash);
        Ok(())
    }
}

impl State {
    /// The token whose secret has this hash, even if it has expired.
    pub fn token(&self, hash: &String) -> Option<&TokenInfo> {
        self.tables.security.as_ref()?.tokens.get(hash)
    }

    /// All tokens with their hashes.
    pub fn tokens(&self) -> impl Iterator<Item = (&String, &TokenInfo)> {
        self.tables.security.iter().flat_map(|security| security.tokens.iter())
    }

    pub fn token_named(&self, name: &str) -> Result<(&String, &TokenInfo), Problem> {
        let none =
            || not_found(format!("there is no token named '{}': `levee token list` shows them", shown_name(name)));
        self.tokens().find(|(_, info)| info.name == name).ok_or_else(none)
    }
}
