//! What a daemon does about its [`Intent`], the state that the meta servers want its node to be in.
//!
//! ```text
//! Intent ─► follow ─► Controller ─► plan ─► Actions ─► the daemon, or the simulator's, carries them out
//!                         ▲                                       │
//!                         └── done ◄───────── Outcomes ◄──────────┘
//! ```
//!
//! Every decision is taken here, and nothing else is done here: there is no clock, runtime, thread or connection.
//!
//! The [`Controller`] keeps what has been carried out and compares that with the intent; the difference is what it
//! plans. So nobody ever says that something "is settled": a volume whose opening was refused is not served, and an
//! intent that wants it to be served is not fulfilled. It is tried again until it works or is not wanted any more.

mod action;
mod admission;
mod controller;
mod inventory;
mod refusal;
#[cfg(test)]
mod tests;
mod writers;

pub use action::{Action, Leaving, NotServed, Open, Outcome, Serving};
pub use admission::Admission;
pub use controller::Controller;
pub use inventory::Holdings;
pub use refusal::refusal;
pub use writers::Writers;

use crate::sync::join_all;
use std::cell::RefCell;

#[cfg(doc)]
use levee_proto::api::Intent;

/// Carries out what the controller plans until nothing is left that can be done now. Actions that are planned together
/// are carried out at the same time; the next ones begin when all of them are done.
pub async fn fulfil(controller: &RefCell<Controller>, carry_out: impl AsyncFn(&Action) -> Outcome) {
    loop {
        let actions = controller.borrow().plan();
        if actions.is_empty() {
            return;
        }
        let outcomes = join_all(actions.iter().map(|action| carry_out(action))).await;
        let mut controller = controller.borrow_mut();
        actions.into_iter().zip(outcomes).for_each(|(action, outcome)| controller.done(action, outcome));
    }
}
