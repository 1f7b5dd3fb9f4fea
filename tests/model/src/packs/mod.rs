//! Packs: a small model of replacing a chunk with its pack and an empty successor.
//!
//! One block, two versions, and one snapshot of the first version. A chunk is a reliable register that epochs fence;
//! the main model covers its replication. A takeover is one step, and fences only the chunk in the map. A pack has
//! 2 + 1 fragments. The budget for `changes` limits the number of packs.
//!
//! A `Commit` request stays in the network once it is sent, so the meta server may execute it at any time, repeatedly,
//! or never. A retry carries the version at which the gateway writes by then. The gateway may receive the response to
//! any attempt, or none.

mod reads;
mod state;
mod step;

use crate::bounds::Bounds;
use crate::rules::{Rule, Rules};
use state::{CommitRequest, Entry, FIRST, FRAGMENTS, Gateway, Response, SECOND, Stage, State};
use stateright::{Model, Property};
use step::Step;

#[derive(Clone, Copy, Debug)]
pub struct Packs {
    pub bounds: Bounds,
    pub rules: Rules,
}

impl Packs {
    fn write_steps(&self, state: &State, g: u8, out: &mut Vec<Step>) {
        let gateway = state.gateway(g);
        if !state.chunk(gateway.chunk).admits(g) {
            return;
        }
        if gateway.write.is_some() {
            out.push(Step::Acknowledge { g });
            return;
        }
        let closed = match gateway.stage {
            Stage::Closed => true,
            Stage::Committing => self.rules.on(Rule::ClosedUntilOutcome),
            _ => false,
        };
        if !closed && state.writes > 0 {
            out.push(Step::Write { g });
        }
        if !closed && state.discards > 0 {
            out.push(Step::Discard { g });
        }
    }

    fn snapshot_steps(&self, state: &State, g: u8, out: &mut Vec<Step>) {
        let gateway = state.gateway(g);
        let chunk = state.chunk(gateway.chunk);
        if gateway.version == FIRST {
            out.extend(gateway.notified.then_some(Step::Switch { g }));
            return;
        }
        if !chunk.sealed && chunk.admits(g) && gateway.write.is_none_or(|(version, _)| version == SECOND) {
            out.push(Step::SealChunk { g });
        }
        let in_doubt = gateway.stage == Stage::Committing && self.rules.on(Rule::UnsealedUntilOutcome);
        if chunk.sealed && !in_doubt {
            out.push(Step::ReportSealed { g });
        }
    }

    fn pack_steps(&self, state: &State, g: u8, out: &mut Vec<Step>) {
        let gateway = state.gateway(g);
        let Some(id) = gateway.pack else {
            let available = state.packs_begun < self.bounds.budget.changes;
            out.extend((available && g == state.newest).then_some(Step::Begin { g }));
            return;
        };
        let pack = state.pack(id);
        if pack.deleted && gateway.stage < Stage::Closed {
            out.push(Step::GiveUp { g });
            return;
        }
        if !pack.deleted && pack.sealed < FRAGMENTS && gateway.stage >= Stage::Copied {
            out.push(Step::SealFragment { g });
        }
        let send_commit = Step::SendCommit(CommitRequest { g, pack: id, version: gateway.version });
        match gateway.stage {
            Stage::Idle => {}
            Stage::Reserved => out.push(Step::NoteCounter { g }),
            Stage::Copying => out.extend(state.chunk(gateway.chunk).admits(g).then_some(Step::Copy { g })),
            Stage::Copied => {
                if gateway.dirty && pack.sealed == 0 {
                    out.push(Step::NoteCounter { g });
                }
                if pack.sealed == FRAGMENTS || !self.rules.on(Rule::PackSealedFirst) {
                    out.push(Step::Close { g });
                }
            }
            Stage::Closed if gateway.write.is_some() => {}
            Stage::Closed if gateway.dirty && self.rules.on(Rule::PackCoversWrites) => out.push(Step::GiveUp { g }),
            Stage::Closed => out.push(send_commit),
            Stage::Committing => {
                out.push(send_commit);
                out.extend(gateway.responses().map(|response| Step::Receive { g, response }));
            }
        }
    }

    /// Whether the gateway would free its successor: a discard has left it without data.
    fn may_free(&self, state: &State, gateway: &Gateway) -> bool {
        let chunk = state.chunk(state.mapped);
        let emptied =
            chunk.entries.contains(&Entry::Tombstone) && !chunk.entries.iter().any(|e| matches!(e, Entry::Data(_)));
        let idle = gateway.stage == Stage::Idle && gateway.write.is_none();
        !self.rules.on(Rule::SuccessorIsKept) && chunk.pack.is_some() && emptied && idle
    }

    fn meta_steps(&self, state: &State, out: &mut Vec<Step>) {
        if state.head == FIRST {
            out.push(Step::OpenVersion);
        }
        if state.seal_reported && state.snapshot.is_none() {
            out.push(Step::CompleteSnapshot);
        }
        if state.reserved.is_some() {
            out.push(Step::DelayedBegin);
        }
        for pack in 0..state.packs_begun {
            out.extend(state.pack(pack).requests.into_iter().flatten().map(Step::Commit));
            if state.reserved != Some(pack) && state.chunk(state.mapped).pack != Some(pack) {
                out.push(Step::DeletePack { pack });
            }
        }
        out.extend((0..state.mapped).map(|chunk| Step::DeleteChunk { chunk }));
        if state.newest + 1 < self.bounds.epochs {
            out.push(Step::TakeOver);
        }
    }
}

impl Model for Packs {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(&self.bounds)]
    }

    fn actions(&self, state: &State, out: &mut Vec<Step>) {
        if state.broken(self.rules).is_some() {
            return;
        }
        for g in (0..=state.newest).filter(|g| !state.gateway(*g).stopped) {
            self.write_steps(state, g, out);
            self.snapshot_steps(state, g, out);
            self.pack_steps(state, g, out);
        }
        if self.may_free(state, state.gateway(state.newest)) {
            out.push(Step::Free);
        }
        self.meta_steps(state, out);
    }

    fn next_state(&self, last: &State, step: Step) -> Option<State> {
        let mut next = *last;
        next.take(step, self.rules);
        (next != *last).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Packs>> {
        vec![
            Property::always(crate::explore::SAFE, |model: &Packs, state: &State| state.broken(model.rules).is_none()),
            Property::sometimes("a pack is committed", |_, state: &State| state.mapped >= 1),
            Property::sometimes("a merge is committed", |_, state: &State| state.mapped >= 2),
            Property::sometimes("a commit is refused", |_, state: &State| {
                state.gateway(state.newest).responses().any(|response| response == Response::Refused)
            }),
            Property::sometimes("a clone's chunk is deleted", |_, state: &State| {
                state.snapshot.is_some_and(|snapshot| state.chunk(snapshot.oldest_map).deleted)
            }),
        ]
    }
}
