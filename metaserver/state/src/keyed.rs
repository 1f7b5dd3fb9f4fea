//! Idempotency keys: what was answered to a request is answered again when the request comes again.
//!
//! A client that lost an answer sends its request once more with the same key. It may reach another member by then, so
//! what was answered is part of the state. A request that takes several commands has its key once for each of them,
//! told apart by `part`.
//!
//! Time is the state's clock. What is older than [`KEY_LIFE_MS`] is forgotten, and the oldest first where there are too
//! many.

use crate::limits::{KEY_LIFE_MS, MAX_KEY, MAX_KEYS, MAX_KEYS_WEIGHT};
use crate::machine::{Answer, Change, Key, Outcome, RETRIED_KEYS, Remembered, State, Thing, conflict, invalid, weight};
use levee_proto::api::{Problem, ProblemKind};
use serde::{Deserialize, Serialize};

/// A command that is answered as before if its key is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keyed<C> {
    pub key: Key,
    pub command: Box<C>,
}

impl<C: Change<Answer = Answer>> Change for Keyed<C> {
    type Answer = Answer;
    const LEVEL: u32 = 2;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        self.validate_at(crate::LEVEL)
    }

    fn validate_at(&self, level: u32) -> Result<(), Problem> {
        let Keyed { key, command } = self;
        if !is_valid_key(&key.key) {
            return Err(invalid(format!("an idempotency key must be 1 to {MAX_KEY} printable ASCII characters")));
        }
        if key.fingerprint.len() > MAX_KEY || command.key().is_some() {
            return Err(invalid("a key is for one command"));
        }
        command.validate_at(level)
    }

    fn weight(&self) -> usize {
        self.command.weight()
    }

    fn level(&self) -> u32 {
        self.command.level().max(Self::LEVEL)
    }

    fn key(&self) -> Option<&Key> {
        Some(&self.key)
    }

    fn apply(&self, state: &mut State) -> Result<Answer, Problem> {
        let Keyed { key, command } = self;
        state.forget_old_keys();
        if let Some(known) = state.remembered(&key.key, key.part) {
            return if known.fingerprint == key.fingerprint { known.outcome.clone() } else { Err(reused(&key.key)) };
        }
        let outcome = state.apply(&**command);
        // The client retries such a request with the same key, and must not get the same refusal for ever.
        let is_temporary = outcome.as_ref().is_err_and(|problem| problem.kind == ProblemKind::Unavailable);
        if !is_temporary || state.level() < RETRIED_KEYS {
            state.remember(key, outcome.clone());
        }
        outcome
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        self.command.things(answer, state)
    }
}

/// Whether `key` can be an idempotency key: printable ASCII.
pub fn is_valid_key(key: &str) -> bool {
    (1..=MAX_KEY).contains(&key.len()) && key.bytes().all(|b| b.is_ascii_graphic())
}

impl State {
    /// Whether the request with this key was answered before; refuses if it was another request.
    pub fn knows_key(&self, key: &str, fingerprint: &str) -> Result<bool, Problem> {
        match self.remembered(key, 0) {
            None => Ok(false),
            Some(known) if known.fingerprint == fingerprint => Ok(true),
            Some(_) => Err(reused(key)),
        }
    }

    fn remembered(&self, key: &str, part: u32) -> Option<&Remembered> {
        let number = self.index.keys.get(&(key.to_string(), part))?;
        self.tables.keys.by_age.get(number)
    }

    fn remember(&mut self, key: &Key, outcome: Outcome) {
        let keys = &mut self.tables.keys;
        keys.last += 1;
        let (number, at_ms) = (keys.last, self.tables.clock_ms);
        let Key { key, part, fingerprint, .. } = key.clone();
        self.index.keys.insert((key.clone(), part), number);
        let remembered = Remembered { key, part, fingerprint, at_ms, outcome };
        keys.weight += weight(&remembered);
        keys.by_age.insert(number, remembered);
        self.forget_old_keys();
    }

    fn forget_old_keys(&mut self) {
        let now_ms = self.tables.clock_ms;
        let keys = &mut self.tables.keys;
        loop {
            let Some((&number, oldest)) = keys.by_age.iter().next() else { return };
            let old = oldest.at_ms.saturating_add(KEY_LIFE_MS) <= now_ms;
            if !old && keys.last - number < MAX_KEYS && keys.weight <= MAX_KEYS_WEIGHT {
                return;
            }
            let Some(gone) = keys.by_age.remove(&number) else { return };
            keys.weight = keys.weight.saturating_sub(weight(&gone));
            self.index.keys.remove(&(gone.key, gone.part));
        }
    }
}

fn reused(key: &str) -> Problem {
    let detail = format!(
        "the idempotency key '{key}' was used for another request: give each request a key of its own, and a repeated \
         one the same body"
    );
    Problem { status: 422, ..conflict(detail) }
}
