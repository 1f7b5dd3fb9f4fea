//! The callback that takes a response, and the responses for errors.

use crate::store::StoreError;
use levee_buffer::Bytes;
use levee_proto::wire::{Reply, Status};

/// Called once with the answer.
pub(super) trait Respond: FnOnce(Reply, Bytes) + 'static {}

impl<F: FnOnce(Reply, Bytes) + 'static> Respond for F {}

pub(super) fn refuse(reply: impl Respond, status: Status, detail: &str) {
    reply(Reply::error(status, detail), Bytes::new());
}

pub(super) fn store_refusal(e: &StoreError) -> Reply {
    let status = match e {
        StoreError::Full => Status::Full,
        StoreError::Corrupt { .. } => Status::Corrupt,
        StoreError::UnknownReplica(_) => Status::UnknownReplica,
        StoreError::Invalid(_) => Status::Invalid,
        _ => Status::Io,
    };
    Reply::error(status, e.to_string())
}
