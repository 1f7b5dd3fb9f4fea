//! The standby of a device's process: a shell that runs `levee map --restart` whenever that process dies.
//!
//! It waits for the end of a pipe that only the first process writes to, and is the parent of later ones. It starts the
//! program that is installed by then, in the same cgroup and with the same log.

use crate::cli::{Global, Map};
use crate::cluster;
use crate::limits::STANDBY_DELAY;
use anyhow::{Context, Result};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// Tells a process the id of the standby that has started it.
const PARENT: &str = "LEVEE_MAP_STANDBY";

/// It ends with the first process that has neither panicked nor been killed.
const SCRIPT: &str = r#"delay=$1; shift; read -r _
while :; do sleep "$delay"; LEVEE_MAP_STANDBY=$$ "$@" </dev/null; [ $? -gt 100 ] || exit 0; done"#;

pub struct Standby {
    command: Command,
    shell: Option<Child>,
}

impl Standby {
    /// The options must not depend on the current directory.
    pub fn new(args: &Map, global: &Global) -> Result<Standby> {
        let levee = cluster::program(global, None)?;
        let delay = STANDBY_DELAY.as_secs_f64().to_string();
        let mut command = Command::new("/bin/sh");
        command.args(["-c", SCRIPT, "standby", &delay]).arg(levee.program).args(levee.options);
        command.args(levee.project.iter().flat_map(|project| ["--project", project]));
        command.args(["map", "--restart", "--foreground", &args.volume]).args(args.peers.arguments()?);
        command.env_remove("NOTIFY_SOCKET").env_remove("LEVEE_MAP_BACKEND").current_dir("/").process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null());
        Ok(Standby { command, shell: None })
    }

    /// Returns its process id. It is started only once.
    pub fn start(&mut self) -> Result<u32> {
        let parent = std::os::unix::process::parent_id();
        if std::env::var(PARENT).is_ok_and(|id| id == parent.to_string()) {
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
