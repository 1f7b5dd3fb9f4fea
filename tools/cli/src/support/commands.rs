//! The parts of a support bundle that other programs print: `levee` itself, and `journalctl`.
//!
//! Each runs in a process of its own, so that one that hangs or prints without end can be killed.

use super::part::{MAX_PART, Part};
use crate::cli::Global;
use crate::cluster::{self, PROJECT_VARIABLE};
use crate::login::given::TOKEN_VARIABLE;
use levee_proto::api::Secret;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::Command;

/// These give each meta server only a second, so they run one at a time: a busy host would miss that otherwise.
const SURVEYS: [(&str, &str); 4] = [
    ("status.txt", "status"),
    ("doctor.txt", "doctor"),
    ("version.txt", "version"),
    ("meta-servers.json", "meta list --json"),
];
const LISTS: [(&str, &str); 15] = [
    ("events.txt", "events --limit 1000"),
    ("nodes.json", "node list --json"),
    ("disks.json", "disk list --json"),
    ("volumes.json", "volume list --json"),
    ("snapshots.json", "snapshot list --json"),
    ("trash.json", "trash list --json"),
    ("types.json", "type list --json"),
    ("schedules.json", "schedule list --json"),
    ("projects.json", "project list --json"),
    ("replication.json", "replication list --json"),
    ("limits.json", "cluster limits --json"),
    ("placement.json", "cluster placement --json"),
    ("rebalance.json", "rebalance status --json"),
    ("maintenance.json", "maintenance status --json"),
    ("security.txt", "security status"),
];
const UNITS: [&str; 6] =
    ["levee-stored", "levee-metad", "levee-target", "levee-replicator", "levee-backup", "levee-freeze"];
const JOURNAL_LINES: &str = "10000";
/// Most bytes of a program's standard error.
const MAX_ERROR: usize = 4096;

pub async fn run_all(global: &Global, token: Option<&Secret>, timeout: Duration) -> anyhow::Result<Vec<Part>> {
    let levee = cluster::program(global, None)?;
    let start = |(name, arguments): (&str, &str)| {
        let mut command = Command::new(&levee.program);
        command.args(&levee.options).args(arguments.split(' ')).env_remove(PROJECT_VARIABLE);
        // A pipe can be read only once. Saved tokens come with CA certificates, which the variable would hide.
        command.envs(token.filter(|_| global.token_file.is_some()).map(|it| (TOKEN_VARIABLE, &it.0)));
        tokio::spawn(run(format!("cluster/{name}"), command, timeout))
    };
    let mut parts = Vec::new();
    for survey in SURVEYS {
        parts.push(start(survey).await?);
    }
    let mut tasks = Vec::from(LISTS.map(start));
    for unit in UNITS {
        let mut command = Command::new("journalctl");
        command.args(["-u", unit, "-n", JOURNAL_LINES, "-o", "short-iso-precise"]).env_remove(TOKEN_VARIABLE);
        tasks.push(tokio::spawn(run(format!("host/journal/{unit}.log"), command, timeout)));
    }
    for task in tasks {
        parts.push(task.await?);
    }
    Ok(parts)
}

async fn run(name: String, mut command: Command, timeout: Duration) -> Part {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let is_log = name.ends_with(".log");
    // The newest lines of a log come last.
    let most = if is_log { 4 * MAX_PART } else { MAX_PART };
    let Ok(outcome) = tokio::time::timeout(timeout, output(&mut command, most)).await else {
        return Part::missing(name, "timed out");
    };
    match outcome {
        Err(error) => Part::missing(name, format!("cannot run {}: {error}", command.as_std().get_program().display())),
        // Text is also printed with status 1, as by `levee doctor`. JSON is then only the error.
        Ok((printed, Some(why))) if printed.is_empty() || name.ends_with(".json") => Part::missing(name, why),
        Ok((printed, _)) if is_log && printed.len() <= most => Part::tail(name, &printed),
        Ok((printed, _)) => Part::head(name, &printed),
    }
}

/// What it prints, up to one byte more than `most`, and its error message if it fails.
async fn output(command: &mut Command, most: usize) -> std::io::Result<(Vec<u8>, Option<String>)> {
    let mut child = command.spawn()?;
    let (printed, said) = tokio::try_join!(read(child.stdout.take(), most), read(child.stderr.take(), MAX_ERROR))?;
    if printed.len() > most {
        return Ok((printed, None));
    }
    let status = child.wait().await?;
    // Its last line may have been cut in the middle of a secret.
    let said = String::from_utf8_lossy(&said[..said.iter().rposition(|byte| *byte == b'\n').unwrap_or(0)]);
    Ok((printed, (!status.success()).then(|| format!("{status}: {}", said.replace('\n', " ")))))
}

async fn read(pipe: Option<impl AsyncRead + Unpin>, most: usize) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(pipe) = pipe {
        pipe.take(most as u64 + 1).read_to_end(&mut bytes).await?;
    }
    Ok(bytes)
}
