//! A daemon's configuration file.

use levee_options::file::{self, Given, Text};
use std::path::{Path, PathBuf};

/// A daemon's options, as far as they are looked at here; the daemon itself checks the rest.
pub struct Options {
    pub file: PathBuf,
    pub given: Result<Vec<Given>, levee_options::Error>,
}

impl Options {
    /// `None`: the host does not run this daemon.
    pub fn read(folder: &Path, name: &str) -> Option<Self> {
        let file = folder.join(name);
        file.exists().then(|| Options { given: file::read(&file), file })
    }

    /// All values of an option.
    pub fn all(&self, key: &str) -> Vec<String> {
        let given = self.given.iter().flatten().find(|given| given.key == key);
        match given.map(|given| &given.value) {
            Some(Text::Many(values)) => values.clone(),
            Some(Text::One(value)) if key == "disk" => vec![value.clone()],
            Some(Text::One(value)) => value.split(',').map(str::to_string).collect(),
            Some(Text::Switch(on)) => vec![on.to_string()],
            None => vec![],
        }
    }

    pub fn one(&self, key: &str) -> Option<String> {
        self.all(key).into_iter().next()
    }
}
