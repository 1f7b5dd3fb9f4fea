//! A program as a key provider. Keys pass through its standard input and output, where other users cannot see them.

use anyhow::{Context, Result, ensure};
use levee_meta_state::limits::MAX_WRAPPED_KEY;
use std::path::Path;
use std::process::Stdio;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The program is killed if the caller gives up. Its standard error is that of the meta server.
pub async fn run(program: &Path, args: [&str; 2], input: &str) -> Result<String> {
    let (name, mut command) = (program.display(), tokio::process::Command::new(program));
    command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().with_context(|| format!("cannot run {name}"))?;
    let (mut stdin, stdout) = child.stdin.take().zip(child.stdout.take()).context("it has no pipes")?;
    // If it ends without reading, its exit status says more than this error would.
    let _ = stdin.write_all(format!("{input}\n").as_bytes()).await;
    drop(stdin);
    let mut output = String::new();
    let read = stdout.take(MAX_WRAPPED_KEY as u64 + 1).read_to_string(&mut output).await;
    ensure!(read.is_ok_and(|len| len <= MAX_WRAPPED_KEY), "{name} must print at most {MAX_WRAPPED_KEY} bytes of text");
    let status = child.wait().await?;
    ensure!(status.success(), "{name} has ended with {status}");
    Ok(output.trim().into())
}
