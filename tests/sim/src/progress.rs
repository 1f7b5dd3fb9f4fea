//! The progress of a campaign.
//!
//! Only seeds that have passed are recorded, together with their counts, so a campaign that resumes skips no seed and
//! counts none twice.

use crate::campaign::{Plan, Report};
use crate::run::Outcome;
use levee_test_support::progress::ProgressFile;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;

/// The seeds that need not run again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// No seed from this one on has begun.
    next: u64,
    /// The seeds below `next` that have failed or are still running.
    open: BTreeSet<u64>,
    /// The totals of the seeds that have passed.
    pub passed: Report,
}

impl Progress {
    pub fn file(directory: &Path, plan: Plan) -> anyhow::Result<ProgressFile<Progress>> {
        let only = plan.only.map(|fault| format!("-{fault:?}")).unwrap_or_default();
        let name = format!("{:?}{only}-{}-from-{}", plan.simulation, plan.seeds, plan.from);
        ProgressFile::open(directory, &name.to_lowercase())
    }

    /// The seeds of the plan that are left, in ascending order.
    pub(crate) fn remaining(&self, plan: Plan) -> impl Iterator<Item = u64> + use<> {
        self.open.clone().into_iter().chain(self.next.max(plan.from)..plan.from.saturating_add(plan.seeds))
    }

    /// Seeds have to begin in the order of [`Progress::remaining`].
    pub(crate) fn begin(&mut self, seed: u64) {
        self.open.insert(seed);
        self.next = self.next.max(seed + 1);
    }

    pub(crate) fn pass(&mut self, outcome: Outcome) {
        self.open.remove(&outcome.seed);
        self.passed.take(outcome);
    }
}
