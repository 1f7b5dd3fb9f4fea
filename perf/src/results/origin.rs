//! Where a result comes from: figures of different machines, or of unknown code, say little about each other.

use std::path::Path;
use std::process::{Command, Stdio};

use levee_proto::units::show_size;
use serde::{Deserialize, Serialize};

const UNKNOWN: &str = "unknown";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// When the run began: `2026-11-22T05:10:22Z`.
    pub date: String,
    /// Of the checkout in which the suite was called, if in one; `-dirty` at the end tells of changes since.
    /// With `LEVEE_PROGRAMS`, the checkout is not what is measured: then it is `LEVEE_PROGRAMS_COMMIT`.
    pub commit: Option<String>,
    pub machine: Machine,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    pub cpu: String,
    pub cores: usize,
    /// Bytes.
    pub memory: u64,
    pub kernel: String,
    /// The file system that all systems had their data on.
    pub disk: String,
}

impl Origin {
    /// This moment, this machine and this checkout; the data are in `dir`.
    pub fn here(dir: &Path) -> Origin {
        Origin {
            date: answer("date", &["-u", "+%Y-%m-%dT%H:%M:%SZ"]).unwrap_or_else(|| UNKNOWN.into()),
            commit: match std::env::var_os("LEVEE_PROGRAMS") {
                Some(_) => std::env::var("LEVEE_PROGRAMS_COMMIT").ok(),
                None => answer("git", &["describe", "--always", "--dirty", "--exclude=*", "--abbrev=12"]),
            },
            machine: Machine::this(dir),
        }
    }
}

impl Machine {
    fn this(dir: &Path) -> Machine {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        let memory = field(&read("/proc/meminfo"), "MemTotal").and_then(|kib| kib.trim_end_matches(" kB").parse().ok());
        Machine {
            cpu: field(&read("/proc/cpuinfo"), "model name").unwrap_or_else(|| std::env::consts::ARCH.into()),
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            memory: memory.map_or(0, |kib: u64| kib << 10),
            kernel: read("/proc/sys/kernel/osrelease").trim().into(),
            disk: file_system(&read("/proc/self/mountinfo"), dir).unwrap_or_else(|| UNKNOWN.into()),
        }
    }
}

impl std::fmt::Display for Machine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let memory = show_size(self.memory);
        write!(f, "{}, {} cores, {memory}, Linux {}, {}", self.cpu, self.cores, self.kernel, self.disk)
    }
}

/// The first line that a program prints, if it succeeds.
fn answer(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).stdin(Stdio::null()).stderr(Stdio::null()).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    text.lines().next().filter(|_| output.status.success()).map(String::from)
}

/// The value of a line `name : value`.
fn field(text: &str, name: &str) -> Option<String> {
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim_start().strip_prefix(':'));
    value.map(|value| value.trim().to_string())
}

/// The file system that an absolute path lies in, and its device: `ext4 on /dev/vda`.
fn file_system(mounts: &str, path: &Path) -> Option<String> {
    let mount = |line: &str| {
        let (place, kind) = line.split_once(" - ")?;
        let point = place.split(' ').nth(4).filter(|point| path.starts_with(point))?;
        let mut kind = kind.split(' ');
        Some((point.len(), format!("{} on {}", kind.next()?, kind.next()?)))
    };
    // Of two at the same place, the later one hides the other.
    mounts.lines().filter_map(mount).max_by_key(|(length, _)| *length).map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_innermost_file_system_is_named() {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/vda rw\n2 1 8:2 / /srv rw shared:1 - xfs /dev/vdb rw\n\
                      3 1 8:3 / /srv/a rw - tmpfs none rw\n";
        let name = |path: &str| file_system(mounts, Path::new(path));
        assert_eq!(name("/srv/bench").as_deref(), Some("xfs on /dev/vdb"));
        assert_eq!(name("/srvx").as_deref(), Some("ext4 on /dev/vda"));
        assert_eq!(file_system("", Path::new("/")), None);
    }

    #[test]
    fn this_machine_is_described() {
        let origin = Origin::here(Path::new("/"));
        assert!(origin.machine.cores > 0 && origin.machine.memory > 0 && !origin.machine.kernel.is_empty());
        assert_eq!(field("a name\t: b c \n", "a name").as_deref(), Some("b c"));
        assert_eq!(field("a name\t: b c \n", "a").as_deref(), None);
    }
}
