//! Freezes a mounted file system: its journal is empty, and writes wait.
//!
//! The kernel does not thaw it when a process dies. So a shell freezes and thaws it, and it thaws as soon as this
//! process ends in any way, or the time is over. It keeps the file system open, so that it cannot be unmounted.

use anyhow::{Context, Result, bail};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

const SCRIPT: &str = r#"trap '' HUP INT TERM PIPE
exec 3<"$1"
fsfreeze --freeze /proc/self/fd/3 2>&1 || exit
echo frozen
timeout --signal=KILL "$2" cat >/dev/null 2>&1
waited=$?
fsfreeze --unfreeze /proc/self/fd/3 2>&1 && exit $waited"#;

/// Dropping it thaws the file system.
pub struct Frozen(Child);

impl Frozen {
    pub fn new(mount_point: &Path, longest: Duration) -> Result<Frozen> {
        let mut shell = Command::new("sh");
        shell.args(["-c", SCRIPT, "sh"]).arg(mount_point).arg(longest.as_secs().saturating_add(1).to_string());
        shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
        let mut shell = shell.spawn().context("cannot run sh")?;
        let (output, (sender, answer)) = (shell.stdout.take().context("sh has no output")?, mpsc::channel());
        std::thread::Builder::new()
            .spawn(move || BufReader::new(output).lines().for_each(|line| _ = sender.send(line)))?;
        // Without its input, the shell thaws the file system as soon as it has frozen it.
        let said = match answer.recv_timeout(longest) {
            Err(RecvTimeoutError::Timeout) => {
                bail!("cannot freeze {}: its writes do not complete", mount_point.display())
            }
            said => said.ok().transpose()?.unwrap_or_default(),
        };
        let frozen = Frozen(shell);
        if said != "frozen" {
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
