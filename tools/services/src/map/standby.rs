//! The standby of a device's process: a shell that runs `levee map --restart` whenever that process dies.
//!
//! It waits for the end of a pipe that only the first process writes to, and is the parent of later ones. It starts the
//! program that is installed by then, in the same cgroup and with the same log.

use super::record;
use crate::limits::{STANDBY_DELAY, STANDBY_RETRY};
use anyhow::{Context, Result};
use levee_mount::Levee;
use nix::unistd::Pid;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// Tells a process the id of the standby that has started it.
const PARENT: &str = "LEVEE_MAP_STANDBY";

/// It ends with the first process that succeeds, or with the record. It waits longer after an error than a signal.
const SCRIPT: &str = r#"record=$1 delay=$2 retry=$3; shift 3; read -r _
while sleep "$delay"; [ -e "$record" ]; do
    LEVEE_MAP_STANDBY=$$ "$@" </dev/null && break
    [ $? -gt 128 ] || sleep "$retry"
done"#;

/// The standby that has started this process.
pub fn parent() -> Option<u32> {
    Some(std::os::unix::process::parent_id()).filter(|parent| std::env::var(PARENT) == Ok(parent.to_string()))
}

/// The standby in the record, if that process still is the standby of this mapping.
pub fn find(name: &str) -> Option<Pid> {
    let pid = record::read(name).ok()??.session?.standby?;
    let words = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let own = [b"/bin/sh".as_slice(), b"-c"].into_iter().zip(words.split(|byte| *byte == 0)).all(|(a, b)| a == b)
        && words.split(|byte| *byte == 0).nth(4) == Some(record::file(name, "json").as_os_str().as_bytes());
    own.then(|| Pid::from_raw(pid.cast_signed()))
}

pub struct Standby {
    command: Command,
    shell: Option<Child>,
}

impl Standby {
    /// The options must not depend on the current directory.
    pub fn new(name: &str, volume: &str, peer_arguments: Vec<OsString>, levee: Levee) -> Standby {
        let delays = [STANDBY_DELAY, STANDBY_RETRY].map(|delay| delay.as_secs_f64().to_string());
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT, "standby"]).arg(record::file(name, "json")).args(delays);
        command.arg(levee.program).args(levee.options);
        command.args(levee.project.iter().flat_map(|project| ["--project", project]));
        command.args(["map", "--restart", "--foreground", volume]).args(peer_arguments);
        command.env_remove("NOTIFY_SOCKET").env_remove("LEVEE_MAP_BACKEND").current_dir("/").process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        Standby { command, shell: None }
    }

    /// Returns its process id. It is started only once.
    pub fn start(&mut self) -> Result<u32> {
        if let Some(parent) = parent() {
            return Ok(parent);
        }
        let shell = match self.shell.take() {
            Some(shell) => shell,
            None => self.command.spawn().context("cannot start a standby process")?,
        };
        Ok(self.shell.insert(shell).id())
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        if let Some(shell) = self.shell.as_mut().filter(|_| !std::thread::panicking()) {
            // Either fails only if it has ended already.
            let _ = shell.kill();
            let _ = shell.wait();
        }
    }
}
