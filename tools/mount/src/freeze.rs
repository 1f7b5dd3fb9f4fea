//! Freezes file systems: their journals are empty, and writes wait.
//!
//! Nothing thaws them when a process dies. So a keeper process freezes and thaws them, and it thaws as soon as its
//! input ends, as when this process ends in any way, or the time is over. For a mount of this host, the keeper is a
//! shell. It keeps the file system open, so that it cannot be unmounted.
//!
//! A keeper prints [`FROZEN`] or an error. Once nothing is frozen, it prints [`THAWED`] or [`EARLY`], and ends.

use crate::limits::MIN_THAW_WAIT;
use anyhow::{Context, Result, anyhow, bail};
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

pub(crate) const FROZEN: &str = "frozen";
/// The freeze has lasted until the input ended.
pub(crate) const THAWED: &str = "thawed";
/// The freeze has failed, or has ended before.
pub(crate) const EARLY: &str = "early";

const SCRIPT: &str = r#"trap '' HUP INT TERM PIPE
outcome=early
trap 'echo $outcome' EXIT
exec 2>&1 3<"$1"
fsfreeze --freeze /proc/self/fd/3 || exit
echo frozen
timeout --signal=KILL "$2" cat >/dev/null 2>&1
waited=$?
fsfreeze --unfreeze /proc/self/fd/3 && [ $waited = 0 ] && outcome=thawed"#;

/// Dropping it begins the thaw; [`Frozen::thaw_all`] also waits for it.
pub struct Frozen {
    what: String,
    keeper: Child,
    lines: Receiver<String>,
    longest: Duration,
}

impl Frozen {
    pub fn new(mount_point: &Path, longest: Duration) -> Result<Frozen> {
        let mut shell = Command::new("sh");
        shell.args(["-c", SCRIPT, "sh"]).arg(mount_point).arg(longest.as_secs().saturating_add(1).to_string());
        Frozen::by(shell, mount_point.display().to_string(), longest)
    }

    /// Starts a keeper, such as a process that calls [`keep_frozen`](crate::keep_frozen).
    pub fn by(mut keeper: Command, what: String, longest: Duration) -> Result<Frozen> {
        keeper.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).process_group(0);
        let mut keeper = keeper.spawn().with_context(|| format!("cannot start a process to freeze {what}"))?;
        let (output, (sender, lines)) = (keeper.stdout.take().context("it has no output")?, mpsc::channel());
        std::thread::Builder::new()
            .spawn(move || BufReader::new(output).lines().map_while(Result::ok).for_each(|it| _ = sender.send(it)))?;
        let frozen = Frozen { what: what.clone(), keeper, lines, longest };
        let why = match frozen.lines.recv_timeout(longest) {
            Ok(line) if line == FROZEN => return Ok(frozen),
            Ok(line) => line,
            Err(RecvTimeoutError::Timeout) => "it does not respond in time".into(),
            Err(RecvTimeoutError::Disconnected) => "its process has ended".into(),
        };
        Err(Frozen::thaw_after(vec![frozen], anyhow!("cannot freeze {what}: {}", why.trim())))
    }

    /// Returns whether all have stayed frozen until now. Fails if one may still be frozen.
    pub fn thaw_all(mut all: Vec<Frozen>) -> Result<bool> {
        all.iter_mut().for_each(|frozen| drop(frozen.keeper.stdin.take()));
        let outcomes: Vec<_> = all.into_iter().map(Frozen::wait).collect();
        let errors: Vec<_> = outcomes.iter().filter_map(|it| Some(it.as_ref().err()?.to_string())).collect();
        anyhow::ensure!(errors.is_empty(), errors.join("; "));
        Ok(outcomes.iter().all(|outcome| matches!(outcome, Ok(true))))
    }

    /// Thaws them after an error, to which a failure of the thaw is added.
    pub fn thaw_after(all: Vec<Frozen>, error: anyhow::Error) -> anyhow::Error {
        match Frozen::thaw_all(all) {
            Ok(_) => error,
            Err(unthawed) => error.context(unthawed.to_string()),
        }
    }

    fn wait(mut self) -> Result<bool> {
        let (what, mut why) = (&self.what, String::new());
        loop {
            match self.lines.recv_timeout(self.longest.max(MIN_THAW_WAIT)) {
                Ok(line) if line == THAWED || line == EARLY => {
                    self.keeper.wait()?;
                    return Ok(line == THAWED);
                }
                Ok(line) if line == FROZEN => {}
                Ok(line) => why = format!(" ({line})"),
                Err(RecvTimeoutError::Timeout) => {
                    bail!("{what} may still be frozen{why}, and process {} keeps trying to thaw it", self.keeper.id())
                }
                Err(RecvTimeoutError::Disconnected) => {
                    bail!("{what} may still be frozen{why}, so check it, and thaw it with `fsfreeze --unfreeze`")
                }
            }
        }
    }
}
