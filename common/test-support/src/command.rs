//! Runs `levee` as a user would.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output};
use std::sync::LazyLock;

/// A `levee` that sees neither the environment's cluster nor one in the current folder, and asks nobody.
pub fn levee(program: &Path, folder: &Path) -> Command {
    let mut command = careful(program, folder);
    command.arg("--yes");
    command
}

/// The same, but nothing is deleted unless that is said.
pub fn careful(program: &Path, folder: &Path) -> Command {
    let mut command = Command::new(program);
    isolate(&mut command, folder).current_dir(folder);
    command
}

/// Hides the caller's cluster, credentials and configuration from a command.
pub fn isolate<'c>(command: &'c mut Command, folder: &Path) -> &'c mut Command {
    for variable in [
        "LEVEE_YES",
        "LEVEE_CLUSTER",
        "LEVEE_FAKE",
        "LEVEE_PROJECT",
        "LEVEE_TOKEN",
        "LEVEE_TOKEN_FILE",
        "LEVEE_CA_FILE",
    ] {
        command.env_remove(variable);
    }
    command.env("XDG_CONFIG_HOME", folder.join("config"))
}

/// The `levee` under test: see [`program`].
pub fn built() -> &'static Path {
    static LEVEE: LazyLock<PathBuf> = LazyLock::new(|| program("levee").unwrap());
    &LEVEE
}

/// A program in the directory that `LEVEE_PROGRAMS` names, such as that of a release; else one of this build.
pub fn program(name: &str) -> Result<PathBuf> {
    match std::env::var_os("LEVEE_PROGRAMS") {
        Some(directory) => find(Path::new(&directory), name),
        None => find(&build_directory()?, name),
    }
}

/// An example program of this build.
pub fn example(name: &str) -> Result<PathBuf> {
    find(&build_directory()?.join("examples"), name)
}

fn find(directory: &Path, name: &str) -> Result<PathBuf> {
    let path = directory.join(name);
    ensure!(path.is_file(), "cannot find {}: build the workspace first", path.display());
    Ok(path)
}

/// Cargo puts programs in the directory of their profile, and tests in `build/CRATE/HASH/out` below it.
fn build_directory() -> Result<PathBuf> {
    let program = std::env::current_exe().context("cannot find out where this program is")?;
    let directory = program.parent().context("this program is in no directory")?;
    let build = directory.ancestors().nth(3).filter(|build| directory.ends_with("out") && build.ends_with("build"));
    Ok(build.and_then(Path::parent).unwrap_or(directory).into())
}

/// A child that is killed when this is dropped.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if it has already exited.
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

/// What a command did.
pub struct Ran {
    pub status: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Ran {
    pub fn of(command: &mut Command) -> Ran {
        let Output { status, stdout, stderr } = command.output().expect("levee runs");
        let text = |bytes| String::from_utf8(bytes).expect("output is UTF-8");
        Ran { status: status.code().unwrap_or(-1), stdout: text(stdout), stderr: text(stderr) }
    }

    #[track_caller]
    pub fn expect(self, status: i32) -> Ran {
        assert_eq!(self.status, status, "stdout: {}\nstderr: {}", self.stdout, self.stderr);
        self
    }

    /// Standard output as the one JSON document that it must be.
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.stdout).unwrap_or_else(|e| panic!("{e} in: {}", self.stdout))
    }
}
