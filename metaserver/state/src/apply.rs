//! How a command takes effect.

use crate::machine::{Change, State};
use levee_proto::api::Problem;

impl State {
    /// Applies one command. A refusal leaves the state as it was.
    pub fn apply<C: Change>(&mut self, command: &C) -> Result<C::Answer, Problem> {
        command.validate_at(self.level())?;
        command.check_level(self.level())?;
        let outcome = command.apply(self);
        if outcome.is_ok() {
            self.go_on_recovering();
        }
        outcome
    }
}
