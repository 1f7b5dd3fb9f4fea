//! Requests to a QEMU guest agent. Its responses come from the guest, so their size and time are bounded.

use crate::limits::{AGENT_TIMEOUT, LIBVIRT_TIMEOUT, MAX_AGENT_MESSAGE, MAX_AGENT_RESPONSE};
use crate::program::run;
use anyhow::{Context, Result, anyhow, bail, ensure};
use serde_json::{Value, json};
use std::fmt;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};

/// Resets the agent's parser, and precedes its response to `guest-sync-delimited`.
const DELIMITER: u8 = 0xff;
const UNRESPONSIVE: &str = "its agent does not respond: qemu-ga must run in the guest, and have no other client";

/// How a guest's agent is reached.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guest {
    Socket(PathBuf),
    /// Of libvirt, which holds the socket itself.
    Domain(String),
}

impl fmt::Display for Guest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Guest::Socket(path) => write!(f, "the guest at {}", path.display()),
            Guest::Domain(name) => write!(f, "domain '{name}'"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("it does not run on this host")]
pub struct Ended;

pub struct Agent<'a> {
    guest: &'a Guest,
    /// Kept after a timeout: QEMU accepts one client, and another one must not take its place before the thaw.
    connection: Option<UnixStream>,
}

impl Agent<'_> {
    pub fn new(guest: &Guest) -> Agent<'_> {
        Agent { guest, connection: None }
    }

    pub fn call(&mut self, command: &str, timeout: Duration) -> Result<Value> {
        let request = json!({ "execute": command }).to_string();
        let mut response = match self.guest {
            Guest::Socket(path) => self.over_socket(path, &request, timeout)?,
            Guest::Domain(name) => through_libvirt(name, &request, timeout)?,
        };
        if let Some(value) = response.get_mut("return") {
            return Ok(value.take());
        }
        let why = response["error"]["desc"].as_str().unwrap_or("its response is not valid");
        bail!("its agent fails: {}", why.chars().take(MAX_AGENT_MESSAGE).collect::<String>())
    }

    fn over_socket(&mut self, path: &Path, request: &str, timeout: Duration) -> Result<Value> {
        let stream = match self.connection.take().map_or_else(|| UnixStream::connect(path), Ok) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => {
                return Err(anyhow!(error).context(Ended));
            }
            stream => stream.context("cannot connect to its agent")?,
        };
        let exchanged = Exchange { stream: &stream, begun: Instant::now(), timeout, received: 0 }.run(request);
        if !exchanged.as_ref().is_err_and(|error| error.is::<std::io::Error>()) {
            self.connection = Some(stream);
        }
        exchanged
    }
}

/// One request and its response.
struct Exchange<'a> {
    stream: &'a UnixStream,
    begun: Instant,
    timeout: Duration,
    received: usize,
}

impl Exchange<'_> {
    /// The channel has no sessions, so responses to earlier requests and clients are skipped first.
    fn run(mut self, request: &str) -> Result<Value> {
        let id = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_micros() as u64;
        let sync = json!({ "execute": "guest-sync-delimited", "arguments": { "id": id } });
        self.stream.set_write_timeout(Some(AGENT_TIMEOUT))?;
        self.stream.write_all(&[&[DELIMITER], format!("{sync}\n").as_bytes()].concat())?;
        while self.response()?["return"] != id {}
        self.stream.write_all(format!("{request}\n").as_bytes())?;
        self.response()
    }

    /// Null if the line is not JSON.
    fn response(&mut self) -> Result<Value> {
        let mut line = Vec::new();
        loop {
            match self.byte()? {
                b'\n' => return Ok(serde_json::from_slice(&line).unwrap_or_default()),
                DELIMITER => line.clear(),
                byte => line.push(byte),
            }
        }
    }

    fn byte(&mut self) -> Result<u8> {
        self.received += 1;
        ensure!(self.received <= MAX_AGENT_RESPONSE, "its agent's response is too long");
        let (left, mut byte) = (self.timeout.saturating_sub(self.begun.elapsed()), [0]);
        ensure!(!left.is_zero(), UNRESPONSIVE);
        self.stream.set_read_timeout(Some(left))?;
        match self.stream.read_exact(&mut byte) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => bail!(UNRESPONSIVE),
            read => read.map(|()| byte[0]).context("the connection to its agent is lost"),
        }
    }
}

fn through_libvirt(domain: &str, request: &str, timeout: Duration) -> Result<Value> {
    let seconds = timeout.as_secs().clamp(1, i32::MAX as u64).to_string();
    let error = match virsh(&["qemu-agent-command", "--domain", domain, "--timeout", &seconds, request], timeout) {
        Ok(response) => return Ok(serde_json::from_str(&response).unwrap_or_default()),
        Err(error) => error,
    };
    // A paused domain also fails as "not running", but stays frozen.
    let has_ended = match virsh(&["domstate", "--domain", domain], Duration::ZERO) {
        Ok(state) => state.trim() == "shut off",
        Err(error) => error.to_string().contains("failed to get domain"),
    };
    Err(if has_ended { error.context(Ended) } else { error })
}

/// libvirtd may hang too, so virsh is killed some time after its own timeout.
fn virsh(args: &[&str], timeout: Duration) -> Result<String> {
    let seconds = timeout.saturating_add(LIBVIRT_TIMEOUT).as_secs().to_string();
    let output = run(Command::new("timeout").args(["--signal=KILL", &seconds, "virsh", "--quiet"]).args(args));
    output.map_err(|error| anyhow!(error.to_string().replacen("timeout", "virsh", 1)))
}
