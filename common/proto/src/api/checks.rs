//! Comparing the copies of a volume, and reading them back.

use crate::ids::{DiskId, NodeId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Progress and outcome of comparing all replicas of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case", tag = "event")]
pub enum VerifyEvent {
    /// Waiting for replicas that are still being brought up to date.
    Waiting {
        degraded_chunks: u32,
    },
    Progress {
        done: u32,
        total: u32,
    },
    Done(VerifyReport),
    Failed {
        detail: String,
    },
}

/// Most mismatches that one verification names.
pub const MAX_MISMATCHES: usize = 1000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerifyReport {
    pub volume: String,
    pub copies: u8,
    pub chunks: u32,
    /// Blocks compared, each in all copies.
    pub blocks: u64,
    /// Empty when all copies are equal; the first of them, at most [`MAX_MISMATCHES`].
    pub mismatches: Vec<VerifyMismatch>,
    /// How many there are beside those.
    #[serde(default)]
    pub more_mismatches: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VerifyMismatch {
    pub chunk_index: u32,
    pub node: NodeId,
    pub disk: DiskId,
    /// What is wrong with this copy: human-readable.
    pub problem: String,
}

/// Progress and outcome of reading all copies of a volume back while it is in use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case", tag = "event")]
pub enum ScrubEvent {
    Progress { done: u32, total: u32 },
    Done(ScrubReport),
    Failed { detail: String },
}

/// What one pass over a volume found. What is bad is copied again from another copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ScrubReport {
    pub volume: String,
    /// Blocks read, of all copies.
    pub blocks: u64,
    /// Of these: did not match their checksums.
    pub bad_blocks: u64,
    /// Copies that differed from the others.
    pub different_copies: u64,
    /// Copies that could not be looked at, or were behind anyway.
    pub skipped_copies: u64,
}
