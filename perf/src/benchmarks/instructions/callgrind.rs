//! A storage daemon under callgrind, controlled through the library `preload.c`.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use levee_harness::cluster::Cluster;
use levee_harness::command::Process;
use levee_harness::process::Daemon;

use crate::tmpfs::MEMORY_DISKS;

/// For any single step. Valgrind is slow on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(120);

const OPTIONS: [&str; 7] = [
    "--tool=callgrind",
    "--vgdb=no",
    "--fair-sched=yes",
    "--instr-atstart=no",
    "--separate-callers=16",
    "--separate-recs=1",
    "--compress-strings=yes",
];

/// Compiles the library into `dir`, and returns its path.
pub fn build_preload(dir: &Path) -> Result<PathBuf> {
    let (source, library) = (dir.join("preload.c"), dir.join("preload.so"));
    crate::figures::write_text(&source, include_str!("preload.c"))?;
    let mut cc = Command::new("cc");
    let status = cc.args(["-O1", "-shared", "-fPIC", "-pthread", "-o"]).args([&library, &source]).arg("-ldl").status();
    ensure!(status.is_ok_and(|status| status.success()), "a C compiler and valgrind are needed: run `make deps`");
    Ok(library.canonicalize()?)
}

/// Dropping it kills the daemon.
pub struct Profiled {
    _valgrind: Process,
    commands: UnixStream,
    dumps: PathBuf,
    log: PathBuf,
}

impl Profiled {
    /// Stops a daemon, and starts it with the same arguments under callgrind, without polling for requests.
    pub fn restart(cluster: &Cluster, daemon: &Daemon, preload: &Path, lock: &Path) -> Result<Profiled> {
        let arguments = std::fs::read_to_string(format!("/proc/{}/cmdline", daemon.pid))?;
        cluster.levee(&["down", &daemon.name])?;
        let dumps = cluster.dir().join(format!("callgrind-{}", daemon.name));
        std::fs::create_dir(&dumps)?;
        let log = dumps.with_extension("log");
        let (commands, remote) = UnixStream::pair()?;
        commands.set_read_timeout(Some(TIMEOUT))?;
        let child = Command::new("valgrind")
            .args(OPTIONS)
            .arg(format!("--callgrind-out-file={}/out", dumps.display()))
            .args(arguments.split_terminator('\0'))
            .args(["--poll-us", "0"])
            .envs(MEMORY_DISKS.iter().copied())
            .envs([("LD_PRELOAD", preload), ("LEVEE_BENCH_LOCK", lock)])
            .stdin(OwnedFd::from(remote.try_clone()?))
            .stdout(OwnedFd::from(remote))
            .stderr(File::create(&log)?)
            .spawn()
            .context("valgrind does not run: install it, or run `make deps`")?;
        Ok(Profiled { _valgrind: Process(child), commands, dumps, log })
    }

    pub fn start_counting(&self) -> Result<()> {
        self.command(b's')
    }

    /// Returns the profile since the last call.
    pub fn dump(&self) -> Result<String> {
        self.command(b'd')?;
        let mut profile = String::new();
        for file in std::fs::read_dir(&self.dumps)? {
            let path = file?.path();
            profile += &std::fs::read_to_string(&path)?;
            std::fs::remove_file(path)?;
        }
        Ok(profile)
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    fn command(&self, command: u8) -> Result<()> {
        let mut socket = &self.commands;
        socket.write_all(&[command]).and_then(|()| socket.read_exact(&mut [0])).context("callgrind does not respond")
    }
}
