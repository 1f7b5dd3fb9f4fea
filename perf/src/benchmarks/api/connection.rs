//! One connection that is kept: HTTP/1.1, one request at a time.

use anyhow::{Context, Result, bail, ensure};
use levee_harness::http::{Endpoint, JSON, Stream};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// How long an answer may take.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Longest body that is read, bytes.
const MAX_BODY: usize = 64 << 20;

pub struct Connection {
    stream: BufReader<Box<dyn Stream>>,
    endpoint: Endpoint,
}

impl Connection {
    /// To the server of an open cluster on a local port.
    pub fn open(port: u16) -> Result<Connection> {
        Connection::to(Endpoint::open(port))
    }

    pub fn to(endpoint: Endpoint) -> Result<Connection> {
        Ok(Connection { stream: BufReader::new(endpoint.connect(TIMEOUT)?), endpoint })
    }

    /// Sends a document and takes one, with the status that is expected.
    pub fn post(&mut self, path: &str, body: &Value, expected: u16) -> Result<Value> {
        let answer = self.send("POST", path, &serde_json::to_vec(body)?, expected)?;
        serde_json::from_slice(&answer).context("the answer is no JSON document")
    }

    /// Sends a request; the body of the answer, if that has the status that is expected.
    pub fn send(&mut self, method: &str, path: &str, body: &[u8], expected: u16) -> Result<Vec<u8>> {
        self.stream.get_mut().write_all(&self.endpoint.request(&format!("{method} {path} HTTP/1.1"), &JSON, body))?;
        let (status, answer) = self.answer().with_context(|| format!("no answer to {method} {path}"))?;
        ensure!(status == expected, "{method} {path} is answered {status}: {}", String::from_utf8_lossy(&answer));
        Ok(answer)
    }

    fn answer(&mut self) -> Result<(u16, Vec<u8>)> {
        let status = self.line()?.split(' ').nth(1).and_then(|s| s.parse().ok()).context("no status")?;
        let mut length = None;
        loop {
            let line = self.line()?;
            match line.split_once(':') {
                None => break,
                Some((name, value)) if name.eq_ignore_ascii_case("content-length") => {
                    length = value.trim().parse().ok()
                }
                Some(_) => {}
            }
        }
        let length: usize = length.context("no length")?;
        ensure!(length <= MAX_BODY, "an answer of {length} bytes");
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body)?;
        Ok((status, body))
    }

    fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        if self.stream.read_line(&mut line)? == 0 {
            bail!("the server has closed the connection");
        }
        Ok(line.trim_end().to_string())
    }
}

/// Asks an endpoint many times a second beside a measurement, which a TLS handshake for each request would disturb.
pub struct Poller {
    endpoint: Endpoint,
    kept: Mutex<Option<Connection>>,
}

impl Poller {
    pub fn new(endpoint: Endpoint) -> Poller {
        Poller { endpoint, kept: Mutex::default() }
    }

    /// The JSON document at a path.
    pub fn get(&self, path: &str) -> Result<Value> {
        let mut kept = self.kept.lock().unwrap_or_else(PoisonError::into_inner);
        let get = |connection: &mut Connection| connection.send("GET", path, b"", 200);
        let answer = match kept.as_mut().map(get) {
            Some(Ok(answer)) => answer,
            // The server closes connections that are idle.
            _ => get(kept.insert(Connection::to(self.endpoint.clone())?))?,
        };
        serde_json::from_slice(&answer).context("the answer is no JSON document")
    }
}
