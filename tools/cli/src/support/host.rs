//! The parts of a support bundle that are files of this host, and the secrets that this host has.

use super::part::{MAX_PART, Part};
use super::redact::is_secret_name;
use crate::init::{META_FILE, NODE_FILE};
use crate::limits::MAX_CREDENTIAL_FILE;
use crate::local::layout::Layout;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Not /proc/cmdline, which has the CHAP secret of a host that boots from iSCSI.
const SYSTEM_FILES: [&str; 5] =
    ["/etc/os-release", "/proc/version", "/proc/meminfo", "/proc/loadavg", "/proc/diskstats"];
/// The services read their environment from this file too.
const DAEMON_VARIABLES: &str = "/etc/default/levee";
/// Most entries of a directory that are looked at.
const MAX_FILES: usize = 256;

/// Files are read as the iterator advances.
pub fn parts(config: &Path, local: &Layout) -> impl Iterator<Item = Part> {
    let mut files: Vec<(&str, PathBuf)> = SYSTEM_FILES.iter().map(|path| ("host", path.into())).collect();
    // A file that may not be read is reported; one that does not exist is of a daemon that the host does not run.
    let may_exist = |path: &PathBuf| !matches!(path.try_exists(), Ok(false));
    let configuration = [META_FILE, NODE_FILE].map(|name| config.join(name));
    files.extend(configuration.into_iter().filter(may_exist).map(|path| ("host/config", path)));
    if local.cluster_file().exists() {
        files.push(("host/local", local.cluster_file()));
        let logs = entries(&local.logs()).into_iter().filter(|path| path.extension().is_some_and(|it| it == "log"));
        files.extend(logs.map(|path| ("host/local", path)));
    }
    let listing = Part::head("host/config/files.txt", listing(config).as_bytes());
    std::iter::once(listing).chain(files.into_iter().map(|(directory, path)| {
        let name = format!("{directory}/{}", path.file_name().unwrap_or_default().display());
        match read_end(&path) {
            Ok(bytes) => Part::tail(name, &bytes),
            Err(error) => Part::missing(name, format!("cannot read {}: {error}", path.display())),
        }
    }))
}

/// At most one byte more than a part takes.
fn read_end(path: &Path) -> io::Result<Vec<u8>> {
    let (metadata, most) = (path.metadata()?, MAX_PART as u64 + 1);
    // Opening a FIFO would block.
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    file.seek(SeekFrom::Start(metadata.len().saturating_sub(most)))?;
    file.take(most).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let found = std::fs::read_dir(directory).into_iter().flatten().flatten().take(MAX_FILES);
    let mut paths: Vec<_> = found.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Modes and owners explain why a daemon cannot read its credentials.
fn listing(directory: &Path) -> String {
    let line = |path: &PathBuf| {
        let file = path.metadata().ok()?;
        Some(format!("{:04o} {}:{} {} {}\n", file.mode() & 0o7777, file.uid(), file.gid(), file.len(), path.display()))
    };
    entries(directory).iter().filter_map(line).collect()
}

/// The secrets of the environment, and of the small files in these directories: a file that is a single word, and the
/// values of variables with a secret's name. They have no form by which a log line would reveal them.
pub fn secrets(directories: &[&Path]) -> impl Iterator<Item = String> + use<> {
    let variables = std::env::vars_os().filter(|(name, _)| is_secret_name(&name.to_string_lossy()));
    let mut found: Vec<String> = variables.map(|(_, value)| value.to_string_lossy().into_owned()).collect();
    let is_small = |path: &PathBuf| path.metadata().is_ok_and(|it| it.is_file() && it.len() <= MAX_CREDENTIAL_FILE);
    let files = directories.iter().flat_map(|directory| entries(directory)).chain([DAEMON_VARIABLES.into()]);
    for path in files.filter(is_small) {
        let text = levee_file::read_text(path).unwrap_or_default();
        let assignments = text.lines().filter_map(|line| line.split_once('='));
        let values = assignments.filter(|(name, _)| is_secret_name(name.trim())).map(|(_, value)| value.trim());
        found.extend(values.map(|value| value.trim_matches(['"', '\'']).to_string()));
        found.extend((text.split_whitespace().count() == 1).then(|| text.trim().to_string()));
    }
    found.into_iter()
}
