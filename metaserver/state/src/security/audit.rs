//! The audit log. A change and its record are one command, so that no crash leaves a change without a record.

use crate::limits::{MAX_AUDIT_TEXT, MAX_AUDITED_CHANGES, MAX_AUDITED_REFUSALS};
use crate::machine::{Answer, Change, Key, SECURITY, State, Thing, invalid};
use levee_proto::api::{AuditRecord, AuditResult, AuditedRequest, Problem};
use serde::{Deserialize, Serialize};
use std::ops::Bound::{Excluded, Unbounded};

/// A command that is recorded if it takes effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audited<C> {
    pub request: AuditedRequest,
    pub command: Box<C>,
}

impl<C: Change> Change for Audited<C> {
    type Answer = C::Answer;
    const LEVEL: u32 = SECURITY;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        validate(&self.request)?;
        self.command.validate()
    }

    fn weight(&self) -> usize {
        self.request.body.len() + self.command.weight()
    }

    fn level(&self) -> u32 {
        self.command.level().max(Self::LEVEL)
    }

    fn key(&self) -> Option<&Key> {
        self.command.key()
    }

    fn apply(&self, state: &mut State) -> Result<C::Answer, Problem> {
        let answer = state.apply(&*self.command)?;
        state.record(Audit { request: self.request.clone(), result: AuditResult::Done, status: None });
        Ok(answer)
    }

    fn things(&self, answer: &Answer, state: &State) -> Vec<Thing> {
        self.command.things(answer, state)
    }
}

/// Records a request that has not changed the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audit {
    pub request: AuditedRequest,
    pub result: AuditResult,
    pub status: Option<u16>,
}

impl Change for Audit {
    type Answer = ();
    const LEVEL: u32 = SECURITY;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        validate(&self.request)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.record(self.clone());
        Ok(())
    }
}

fn validate(request: &AuditedRequest) -> Result<(), Problem> {
    let AuditedRequest { who, from, request_id, method, path, body } = request;
    match [who, from, request_id, method, path, body].iter().all(|text| text.len() <= MAX_AUDIT_TEXT) {
        true => Ok(()),
        false => Err(invalid(format!("the texts of an audit record have at most {MAX_AUDIT_TEXT} bytes"))),
    }
}

impl State {
    fn record(&mut self, Audit { request, result, status }: Audit) {
        let Some(log) = self.tables.security.as_mut().map(|security| &mut security.audit) else { return };
        let (records, most) = match result {
            AuditResult::Done | AuditResult::Begun => (&mut log.changes, MAX_AUDITED_CHANGES),
            AuditResult::Failed | AuditResult::Denied => (&mut log.refusals, MAX_AUDITED_REFUSALS),
        };
        log.last += 1;
        records.insert(log.last, AuditRecord { seq: log.last, at_ms: self.tables.clock_ms, request, result, status });
        if records.len() > most {
            let oldest = records.values().next().map_or(0, |record| record.seq);
            records.remove(&oldest);
        }
    }

    /// At most `limit` records after the one with this number.
    pub fn audit_after(&self, after: u64, limit: usize) -> Vec<AuditRecord> {
        let logs = self.tables.security.iter().flat_map(|security| [&security.audit.changes, &security.audit.refusals]);
        let mut records: Vec<_> = logs.flat_map(|log| log.range((Excluded(after), Unbounded)).take(limit)).collect();
        records.sort_unstable_by_key(|(seq, _)| **seq);
        records.into_iter().take(limit).map(|(_, record)| record.clone()).collect()
    }
}
