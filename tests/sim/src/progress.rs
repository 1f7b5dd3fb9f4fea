//! The progress of a campaign, and the file from which it resumes.
//!
//! Only seeds that have passed are recorded, together with their counts. The file is replaced atomically, so a campaign
//! that is killed at any moment skips no seed and counts none twice. A seed has the same outcome only in the same
//! program, so the file of any other program is ignored.

use crate::campaign::{Plan, Report};
use crate::run::Outcome;
use anyhow::{Context, Result, anyhow};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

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

/// The file of one campaign. Its name consists of the parameters, so campaigns can share a directory.
pub struct ProgressFile {
    path: PathBuf,
    /// A hash of the executable and of the mutant that is switched on.
    program: u64,
    /// Only one process may replace the file.
    _lock: File,
}

impl ProgressFile {
    /// Creates the directory if necessary. Fails if the same campaign is running there.
    pub fn open(directory: &Path, plan: Plan) -> Result<ProgressFile> {
        let only = plan.only.map(|fault| format!("-{fault:?}")).unwrap_or_default();
        let name = format!("{:?}{only}-{}-from-{}.json", plan.simulation, plan.seeds, plan.from);
        let path = directory.join(name.to_lowercase());
        let lock = fs::create_dir_all(directory).and_then(|()| File::create(path.with_extension("lock")));
        let lock = lock.with_context(|| format!("cannot keep progress in {}", directory.display()))?;
        lock.try_lock().map_err(|error| anyhow!("another campaign uses {}: {error}", path.display()))?;
        // The link leads to the running program even after a build has replaced its file.
        let executable = fs::read("/proc/self/exe").context("cannot read this program")?;
        let mut hasher = DefaultHasher::new();
        (executable, std::env::var_os(crate::mutants::VARIABLE)).hash(&mut hasher);
        Ok(ProgressFile { path, program: hasher.finish(), _lock: lock })
    }

    /// Returns `None` if the file is missing, damaged, or from another program.
    pub fn load(&self) -> Option<Progress> {
        let (program, progress): (u64, Progress) = serde_json::from_slice(&fs::read(&self.path).ok()?).ok()?;
        (program == self.program).then_some(progress)
    }

    pub fn save(&self, progress: &Progress) -> Result<()> {
        let content = serde_json::to_vec(&(self.program, progress))?;
        levee_file::replace(&self.path, &content).with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Makes the next campaign start afresh.
    pub fn remove(self) -> Result<()> {
        fs::remove_file(&self.path).with_context(|| format!("cannot remove {}", self.path.display()))
    }
}
