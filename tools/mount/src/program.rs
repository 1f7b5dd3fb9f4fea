//! Runs other programs, among them `levee`, whose mapped devices outlive this process.

use anyhow::{Context, Result, anyhow};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// How `levee` is run. It inherits the environment.
#[derive(Clone)]
pub struct Levee {
    pub program: PathBuf,
    /// Global options, which select the cluster and the token.
    pub options: Vec<OsString>,
    pub project: Option<String>,
    /// The node on this host, unless it is to be detected.
    pub node: Option<String>,
}

/// An error with one of the kinds that `levee --json` reports.
#[derive(Debug, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct Failure {
    pub kind: String,
    pub detail: String,
}

impl Failure {
    pub(crate) fn new(kind: &str, detail: String) -> Failure {
        Failure { kind: kind.into(), detail }
    }
}

pub fn kind(error: &anyhow::Error) -> &str {
    error.downcast_ref::<Failure>().map_or("failed", |failure| &failure.kind)
}

impl Levee {
    /// Returns the command's JSON document.
    pub fn run<T: DeserializeOwned>(&self, args: &[&str]) -> Result<T> {
        #[derive(Deserialize)]
        struct Refusal {
            error: Failure,
        }
        let mut command = Command::new(&self.program);
        command.args(&self.options).args(self.project.iter().flat_map(|project| ["--project", project]));
        let done = output(command.args(["--json", "--yes"]).args(args))?;
        if done.status.success() {
            return serde_json::from_slice(&done.stdout).context("cannot understand levee: is it of another version?");
        }
        let refusal = serde_json::from_slice::<Refusal>(&done.stdout);
        Err(refusal.map_or_else(|_| failed(&command, &done), |refusal| refusal.error.into()))
    }
}

/// Returns the standard output of a command that succeeds.
pub fn run(command: &mut Command) -> Result<String> {
    run_accepting(command, &[0])
}

pub(crate) fn run_accepting(command: &mut Command, statuses: &[i32]) -> Result<String> {
    let done = output(command)?;
    match done.status.code() {
        Some(status) if statuses.contains(&status) => Ok(String::from_utf8_lossy(&done.stdout).into()),
        _ => Err(failed(command, &done)),
    }
}

/// A tag that `blkid` finds on a device, or in the part of it with this offset and size.
pub(crate) fn probe(device: &Path, tag: &str, part: Option<(u64, u64)>) -> Result<Option<String>> {
    const NOTHING_FOUND: i32 = 2;
    let mut blkid = Command::new("blkid");
    blkid.args(["--probe", "--output=value", "--match-tag", tag]);
    blkid.args(part.iter().flat_map(|(offset, size)| [format!("--offset={offset}"), format!("--size={size}")]));
    Ok(run_accepting(blkid.arg(device), &[0, NOTHING_FOUND])?.lines().next().map(String::from))
}

fn output(command: &mut Command) -> Result<Output> {
    let done = command.env("LC_ALL", "C").output();
    done.with_context(|| format!("cannot run {}, which must be installed", command.get_program().display()))
}

fn failed(command: &Command, done: &Output) -> anyhow::Error {
    let said = String::from_utf8_lossy(if done.stderr.is_empty() { &done.stdout } else { &done.stderr });
    let reason = said.split("Usage:").next().unwrap_or_default().trim();
    anyhow!("{} has failed ({}): {reason}", command.get_program().display(), done.status)
}
