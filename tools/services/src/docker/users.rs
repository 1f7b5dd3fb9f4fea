//! Who uses a mounted volume: a file for each id, with a line for each mount that has not been given back.
//!
//! Docker mounts again with the id of a running container, as for `docker cp`. A dockerd that was killed never gives
//! its mounts back, so each line names the dockerd with which it expires. Those of other programs are empty.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// Calls run on threads of their own.
static CHANGING: Mutex<()> = Mutex::new(());

pub struct Users(pub PathBuf);

impl Users {
    pub fn add(&self, id: &str, dockerd: Option<i32>) -> io::Result<()> {
        self.change(id, |mounts| mounts.push(dockerd))
    }

    pub fn remove(&self, id: &str) -> io::Result<()> {
        self.change(id, |mounts| _ = mounts.pop())
    }

    fn change(&self, id: &str, change: impl FnOnce(&mut Vec<Option<i32>>)) -> io::Result<()> {
        let (path, _changing) = (self.0.join(id), CHANGING.lock().unwrap_or_else(PoisonError::into_inner));
        let mut mounts = live_mounts(&path);
        change(&mut mounts);
        if mounts.is_empty() {
            return levee_file::if_exists(fs::remove_file(path)).map(drop);
        }
        let lines: Vec<_> =
            mounts.iter().map(|dockerd| dockerd.map(|pid| pid.to_string()).unwrap_or_default()).collect();
        // A file that a killed plugin has left half-way must not count as a user.
        let next = self.0.with_extension("next");
        fs::write(&next, lines.join("\n")).and_then(|()| fs::rename(next, path))
    }

    /// Mounts of the dockerd `ignored` do not count.
    pub fn any(&self, ignored: Option<i32>) -> bool {
        let files = fs::read_dir(&self.0).into_iter().flatten().flatten();
        files.flat_map(|file| live_mounts(&file.path())).any(|dockerd| dockerd.is_none() || dockerd != ignored)
    }

    pub fn clear(&self) {
        // Either may be missing.
        let _ = fs::remove_dir_all(&self.0);
        let _ = fs::remove_file(self.0.with_extension("next"));
    }
}

fn live_mounts(path: &Path) -> Vec<Option<i32>> {
    match levee_file::read_text(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        Err(_) => vec![None],
        Ok(text) => text.split('\n').map(|line| line.parse().ok()).filter(|pid| pid.is_none_or(is_dockerd)).collect(),
    }
}

pub fn is_dockerd(pid: i32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|program| program.trim_end() == "dockerd")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mount_of_an_id_is_given_back_by_itself() {
        let dir = tempfile::tempdir().unwrap();
        let users = Users(dir.path().join("users"));
        fs::create_dir(&users.0).unwrap();
        // As release 0.2.0 has written it.
        fs::write(users.0.join("id-a"), "").unwrap();
        users.add("id-a", None).unwrap();
        users.remove("id-a").unwrap();
        assert!(users.any(None));
        (0..2).for_each(|_| users.remove("id-a").unwrap());
        assert!(!users.any(None));
        users.add("id-b", Some(i32::MAX)).unwrap();
        assert!(!users.any(None), "its dockerd is gone");
    }
}
