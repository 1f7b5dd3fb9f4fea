//! Links between the cores of one process, as channels in memory.
//!
//! A core collects the requests and responses of one executor turn in its `outbox`, and moves them to each
//! destination's `inbox` under one lock. Nothing is serialised, encrypted or checked against grants, and callbacks stay
//! on their core (`calls`). There is only ever one queue between two cores, so a request that has timed out still runs
//! before all later ones, or never.
//!
//! The mesh never keeps a core spinning. A core checks its inbox on each turn while its executor polls anyway, and
//! senders then make no system call. Otherwise the first sender wakes it through an eventfd.

pub(crate) mod batch;
pub(crate) mod calls;
pub(crate) mod endpoint;
mod inbox;
#[cfg(test)]
mod inbox_tests;
pub(crate) mod outbox;

// `tests/e2e/arm64/loom` builds the inbox with loom's types instead.
use std::sync;
