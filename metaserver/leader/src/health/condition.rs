//! How conditions are put together.

use levee_proto::api::{Condition, ConditionWord, EventKind, Severity};
use levee_proto::units::counted;

/// One, of which it is not known yet since when.
pub fn condition(
    kind: EventKind,
    subject: impl ToString,
    word: ConditionWord,
    severity: Severity,
    text: impl Into<String>,
) -> Condition {
    Condition {
        kind,
        subject: subject.to_string(),
        word,
        severity,
        since_ms: None,
        text: text.into(),
        doing: Vec::new(),
    }
}

/// Adds what is done about it.
pub trait Doing {
    fn doing(self, line: impl Into<String>) -> Self;
}

impl Doing for Condition {
    fn doing(mut self, line: impl Into<String>) -> Condition {
        self.doing.push(line.into());
        self
    }
}

pub fn copies_of(count: u64) -> String {
    counted(count, "copy", "copies")
}
