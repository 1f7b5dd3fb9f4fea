//! The file from which an interrupted campaign resumes.
//!
//! It is replaced atomically, so a campaign may be killed at any moment. A seed has the same outcome only in the same
//! program, so the file of any other program is ignored.

use anyhow::{Context, Result, anyhow};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

pub struct ProgressFile<T> {
    path: PathBuf,
    /// A hash of the executable and of the mutant that is switched on.
    program: u64,
    /// Only one process may replace the file.
    _lock: File,
    content: PhantomData<T>,
}

impl<T: Serialize + DeserializeOwned> ProgressFile<T> {
    /// `name` has to contain the campaign's parameters. Fails if the same campaign is running.
    pub fn open(directory: &Path, name: &str) -> Result<Self> {
        let path = directory.join(name).with_extension("json");
        let lock = fs::create_dir_all(directory).and_then(|()| File::create(path.with_extension("lock")));
        let lock = lock.with_context(|| format!("cannot keep progress in {}", directory.display()))?;
        lock.try_lock().map_err(|error| anyhow!("another campaign uses {}: {error}", path.display()))?;
        // The link leads to the running program even after a build has replaced its file.
        let executable = fs::read("/proc/self/exe").context("cannot read this program")?;
        let mut hasher = DefaultHasher::new();
        (executable, std::env::var_os("LEVEE_MUTANT")).hash(&mut hasher);
        Ok(ProgressFile { path, program: hasher.finish(), _lock: lock, content: PhantomData })
    }

    /// Returns `None` if the file is missing, damaged, or from another program.
    pub fn load(&self) -> Option<T> {
        let (program, progress): (u64, T) = serde_json::from_slice(&fs::read(&self.path).ok()?).ok()?;
        (program == self.program).then_some(progress)
    }

    pub fn save(&self, progress: &T) -> Result<()> {
        let content = serde_json::to_vec(&(self.program, progress))?;
        levee_file::replace(&self.path, &content).with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Makes the next campaign start afresh.
    pub fn remove(self) -> Result<()> {
        fs::remove_file(&self.path).with_context(|| format!("cannot remove {}", self.path.display()))
    }
}
