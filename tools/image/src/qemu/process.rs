//! A process of QEMU's tools, which is killed when it is dropped.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::Receiver;

use serde_json::{Value, json};

use super::relay::Relay;
use crate::error::Error;
use crate::limits::MAX_QEMU_MESSAGE;

/// The disk that a tool opens.
pub struct Input {
    /// QEMU's block device options.
    pub options: Value,
    /// Serves the tool's standard input.
    pub relay: Option<Relay>,
}

impl Input {
    pub fn relayed(driver: &str, relay: Relay) -> Input {
        let file = json!({ "driver": "nbd", "server": { "type": "fd", "str": "0" } });
        Input { options: json!({ "driver": driver, "backing": null, "file": file }), relay: Some(relay) }
    }
}

pub struct Process {
    pub child: Child,
    stderr: File,
    relay_failure: Option<Receiver<Error>>,
}

impl Process {
    pub fn start(program: &str, arguments: &[impl AsRef<OsStr>], input: &Input) -> io::Result<Process> {
        let (connection, relay_failure) = input.relay.as_ref().map(Relay::start).transpose()?.unzip();
        let stderr = tempfile::tempfile()?;
        let mut command = Command::new(program);
        command.args(arguments).arg(format!("json:{}", input.options));
        command.stdin(connection.map_or_else(Stdio::null, |socket| OwnedFd::from(socket).into()));
        // Ctrl-C is for our process. If that is killed, the tool ends with its connection or its pipe.
        command.stdout(Stdio::piped()).stderr(stderr.try_clone()?).process_group(0);
        let child = command.spawn().map_err(|error| {
            io::Error::other(format!(
                "this needs {program}, of the package qemu-utils, which cannot be started: {error}"
            ))
        })?;
        Ok(Process { child, stderr, relay_failure })
    }

    pub fn wait(mut self) -> io::Result<()> {
        let status = self.child.wait()?;
        if status.success() { Ok(()) } else { Err(self.explain(io::Error::other(format!("QEMU failed ({status})")))) }
    }

    /// Replaces a symptom with its cause, if the relay or QEMU has reported one.
    pub fn explain(&self, symptom: io::Error) -> io::Error {
        if let Some(Error::Io { source, .. }) = self.relay_failure.as_ref().and_then(|failure| failure.try_recv().ok())
        {
            return source;
        }
        let mut bytes = [0; MAX_QEMU_MESSAGE];
        let len = self.stderr.read_at(&mut bytes, 0).unwrap_or(0);
        let text = String::from_utf8_lossy(&bytes[..len]);
        // QEMU repeats the options, which mean nothing to the user.
        let lines = text.lines().map(|line| line.rsplit_once("}': ").map_or(line, |(_, cause)| cause));
        let lines: Vec<_> =
            lines.map(|line| line.trim_start_matches("qemu-img: ").replace(char::is_control, "?")).collect();
        match lines.join("; ").as_str() {
            "" => symptom,
            "Invalid argument" => io::Error::other("QEMU finds it damaged, or it is only a part of a disk"),
            cause => io::Error::other(format!("QEMU says: {cause}")),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
