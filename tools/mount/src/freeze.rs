//! Freezes a mounted file system: its journal is empty, and writes wait.
//!
//! The kernel does not thaw it when a process dies. So a shell freezes and thaws it, and it thaws as soon as this
//! process ends in any way, or the time is over.

use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const SCRIPT: &str = r#"trap '' HUP INT TERM PIPE
fsfreeze --freeze "$1" 2>&1 || exit
echo frozen
timeout --signal=KILL "$2" cat >/dev/null 2>&1
waited=$?
fsfreeze --unfreeze "$1" 2>&1 && exit $waited"#;

/// Dropping it thaws the file system.
pub struct Frozen(Child);

impl Frozen {
    pub fn new(mount_point: &Path, longest: Duration) -> Result<Frozen> {
        let mut shell = Command::new("sh");
        shell.args(["-c", SCRIPT, "sh"]).arg(mount_point).arg(longest.as_secs().saturating_add(1).to_string());
        shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
        let mut frozen = Frozen(shell.spawn().context("cannot run sh")?);
        let mut said = String::new();
        BufReader::new(frozen.0.stdout.as_mut().context("sh has no output")?).read_line(&mut said)?;
        if said != "frozen\n" {
            bail!("cannot freeze {}: {}", mount_point.display(), said.trim());
        }
        Ok(frozen)
    }

    /// Returns whether the file system has stayed frozen until now.
    pub fn thaw(mut self) -> bool {
        self.0.wait().is_ok_and(|status| status.success())
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        // This closes the shell's input first.
        let _ = self.0.wait();
    }
}
