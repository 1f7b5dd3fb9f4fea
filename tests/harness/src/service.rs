//! A service of `levee`, such as a replicator or a target.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::command::Process;

/// Starts a child that is also killed when the calling thread ends.
pub(crate) fn spawn(command: &mut Command) -> Result<Process> {
    // SAFETY: prctl(2) is async-signal-safe, and the closure allocates nothing.
    unsafe { command.pre_exec(|| Ok(nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?)) };
    Ok(Process(command.spawn().context("cannot start levee")?))
}

/// It ends with this, or with the thread that started it.
pub struct Service {
    child: Mutex<Process>,
    log: PathBuf,
}

impl Service {
    /// Returns when it has printed its first line.
    pub fn start(command: &mut Command, log: &Path) -> Result<Service> {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(File::options().create(true).append(true).open(log)?);
        let service = Service { child: spawn(command)?.into(), log: log.into() };
        let output = service.child().0.stdout.take().context("the service has no output")?;
        let has_started = BufReader::new(output).read_line(&mut String::new())? > 0;
        ensure!(has_started, "the service did not start: {}", std::fs::read_to_string(log)?);
        Ok(service)
    }

    pub fn check_alive(&self) -> Result<()> {
        let Some(status) = self.child().0.try_wait()? else { return Ok(()) };
        bail!("a service has ended with {status}: see {}", self.log.display())
    }

    pub fn freeze_during(&self, work: impl FnOnce()) -> Result<()> {
        // Until it has been waited for, its id belongs to no other process.
        let child = &mut self.child().0;
        ensure!(child.try_wait()?.is_none(), "a service has ended: see {}", self.log.display());
        let pid = Pid::from_raw(child.id() as i32);
        kill(pid, Signal::SIGSTOP)?;
        work();
        Ok(kill(pid, Signal::SIGCONT)?)
    }

    fn child(&self) -> MutexGuard<'_, Process> {
        self.child.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
