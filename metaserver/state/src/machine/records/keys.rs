//! What the state remembers of requests with idempotency keys: see [`crate::keyed`].

use crate::machine::answers::{Answer, Outcome};
use crate::machine::ordered_table::{Editable, Table};
use serde::{Deserialize, Serialize};

/// A key as it is proposed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    /// As the client chose it.
    pub key: String,
    /// Which of the request's commands, from 0.
    pub part: u32,
    /// Of method, path and body: another request by the same key is a mistake.
    pub fingerprint: String,
}

/// What the state remembers, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Keys {
    pub by_age: Table<u64, Remembered>,
    /// The number that was given out last.
    pub last: u64,
    /// Sum of [`weight`] over all.
    pub weight: u64,
}

impl Keys {
    pub fn is_empty(&self) -> bool {
        *self == Keys::default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Remembered {
    pub key: String,
    pub part: u32,
    pub fingerprint: String,
    pub at_ms: u64,
    pub outcome: Outcome,
}

impl Editable for Remembered {}

/// What the memory is looked up by.
pub(crate) type Name = (String, u32);

/// About how many bytes it takes.
pub(crate) fn weight(remembered: &Remembered) -> u64 {
    const BASE: usize = 256;
    const ITEM: usize = 512;
    let items = match &remembered.outcome {
        Ok(Answer::Volume(volume)) => 1 + volume.labels.len(),
        Ok(Answer::Disk(_)) => 1,
        Ok(Answer::Snapshots(snapshots)) => snapshots.len(),
        Ok(Answer::Deleted(deleted)) => deleted.refused.len(),
        Ok(Answer::Created(created)) => created.len(),
        Ok(_) => 0,
        Err(_) => 1,
    };
    (BASE + 2 * remembered.key.len() + items * ITEM) as u64
}
