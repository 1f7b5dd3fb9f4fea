//! One small question to a server of this machine, which may be dead, stopped or cut off: cheap enough to be asked many
//! times a second beside a measurement.

use std::borrow::Cow;
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use levee_proto::api::{NodeInfo, Principal};
use levee_trust::{Keys, Token, tls};
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::Value;

/// How long [`Endpoint::get`] waits for a response: longer than a meta server waits for a leader.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// How long it retries after status 503, and the delay between attempts. A busy machine causes elections at any time.
const RETRY_TIME: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Largest answer that is read.
const MAX_ANSWER: u64 = 16 << 20;
/// The APIs take only bodies that are declared as JSON.
pub const JSON: [(&str, &str); 1] = [("Content-Type", "application/json")];

/// A connection, with or without TLS.
pub trait Stream: Read + Write + Send + Sync {}
impl<S: Read + Write + Send + Sync> Stream for S {}

pub struct Answer {
    pub status: u16,
    body: Vec<u8>,
}

impl Answer {
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }

    pub fn json(&self) -> Result<Value> {
        serde_json::from_slice(&self.body).context("the answer is no JSON document")
    }
}

/// An HTTP API, with the credential that it takes.
#[derive(Clone)]
pub struct Endpoint {
    /// `host:port`.
    address: String,
    /// What precedes each path.
    prefix: String,
    tls: Option<Arc<ClientConfig>>,
    token: Option<Token>,
}

impl Endpoint {
    /// The server of an open cluster on a local port.
    pub fn open(port: u16) -> Endpoint {
        Endpoint { address: format!("127.0.0.1:{port}"), prefix: String::new(), tls: None, token: None }
    }

    /// The server at `url`, as the admin of the cluster in `dir` calls it. A cluster without a token is open.
    pub fn of_cluster(dir: &Path, url: &str) -> Result<Endpoint> {
        let path = dir.join("admin.token");
        let token = match std::fs::read_to_string(&path) {
            Ok(text) => Some(Token::parse(&text).with_context(|| format!("{} holds no token", path.display()))?),
            Err(e) if e.kind() == ErrorKind::NotFound => None,
            Err(e) => return Err(e).with_context(|| format!("cannot read {}", path.display())),
        };
        let tls = token.as_ref().map(|token| Arc::new(tls::to_meta_servers(vec![token.authority.clone()])));
        Ok(Endpoint { address: address_of(url)?.into(), prefix: String::new(), tls, token })
    }

    /// The admin endpoint of a node of this meta server. In a secured cluster, the meta server relays the requests.
    pub fn daemon(&self, node: &str) -> Result<Endpoint> {
        match self.tls {
            Some(_) => Ok(Endpoint { prefix: format!("/v1/nodes/{}/daemon", self.node(node)?.id.0), ..self.clone() }),
            None => self.daemon_directly(node, None),
        }
    }

    /// The same without the relay. In a secured cluster, that takes the keys of a meta server.
    pub(crate) fn daemon_directly(&self, node: &str, keys: Option<Keys>) -> Result<Endpoint> {
        let tls = keys.map(|keys| Arc::new(keys.client(Some(Principal::Node(node.into())))));
        Ok(Endpoint {
            address: address_of(&self.node(node)?.admin_url)?.into(),
            prefix: String::new(),
            tls,
            token: None,
        })
    }

    fn node(&self, name: &str) -> Result<NodeInfo> {
        let found = self.list("/v1/nodes")?.into_iter().find(|node| node["name"] == name);
        Ok(serde_json::from_value(found.with_context(|| format!("there is no node {name}"))?)?)
    }

    /// The JSON document at a path.
    pub fn get(&self, path: &str) -> Result<Value> {
        let deadline = Instant::now() + RETRY_TIME;
        let asked = || loop {
            let answer = self.ask("GET", path, "", TIMEOUT)?;
            if answer.status != 503 || Instant::now() >= deadline {
                ensure!(answer.status == 200, "it answered {}: {}", answer.status, answer.text());
                return answer.json();
            }
            std::thread::sleep(RETRY_DELAY);
        };
        asked().with_context(|| format!("cannot get {}{path} from {}", self.prefix, self.address))
    }

    /// The first thousand items of a collection.
    pub fn list(&self, path: &str) -> Result<Vec<Value>> {
        let page = self.get(&format!("{path}?limit=1000"))?;
        page["items"].as_array().cloned().with_context(|| format!("{path} lists no items"))
    }

    /// Any request; each step takes at most `timeout`.
    pub fn ask(&self, method: &str, path: &str, body: &str, timeout: Duration) -> Result<Answer> {
        self.ask_with(&format!("{method} {}{path}", self.prefix), &JSON, body.as_bytes(), timeout)
    }

    /// The same with other headers. `what`: the method and the whole path.
    pub fn ask_with(&self, what: &str, headers: &[(&str, &str)], body: &[u8], timeout: Duration) -> Result<Answer> {
        let mut stream = self.connect(timeout)?;
        // Of HTTP 1.0 an answer is in one piece and ends with the connection.
        stream.write_all(&self.request(&format!("{what} HTTP/1.0"), headers, body))?;
        let mut answer = Vec::new();
        stream.take(MAX_ANSWER).read_to_end(&mut answer)?;
        parse(&answer)
    }

    pub fn connect(&self, timeout: Duration) -> Result<Box<dyn Stream>> {
        let socket = connect(&self.address, timeout)?;
        let Some(config) = &self.tls else { return Ok(Box::new(socket)) };
        let tls = ClientConnection::new(config.clone(), socket.peer_addr()?.ip().into())?;
        Ok(Box::new(StreamOwned::new(tls, socket)))
    }

    /// The bytes of a request that carries this endpoint's token.
    pub fn request(&self, line: &str, headers: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
        let bearer = self.token.as_ref().map(|token| format!("Bearer {}", token.text().0));
        let bearer = bearer.as_deref().map(|value| ("Authorization", value));
        request(line, &[headers, bearer.as_slice()].concat(), body)
    }
}

/// `host:port` of a daemon's URL.
pub fn address_of(url: &str) -> Result<&str> {
    Ok(url.split_once("://").with_context(|| format!("'{url}' is not a URL"))?.1)
}

/// The bytes of a request with this first line.
pub fn request(line: &str, headers: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
    let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let head = format!("{line}\r\nHost: localhost\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
    [head.as_bytes(), body].concat()
}

/// A connection to `host:port` on which each step takes at most `timeout`.
pub fn connect(address: &str, timeout: Duration) -> Result<TcpStream> {
    let to = address.to_socket_addrs()?.next().context("no address")?;
    let stream = TcpStream::connect_timeout(&to, timeout).with_context(|| format!("{address} does not listen"))?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

pub fn parse(answer: &[u8]) -> Result<Answer> {
    let at = answer.windows(4).position(|w| w == b"\r\n\r\n").context("the answer is cut off")?;
    let head = String::from_utf8_lossy(&answer[..at]);
    let status = head.lines().next().and_then(|line| line.split(' ').nth(1)?.parse().ok());
    Ok(Answer { status: status.context("the answer has no status")?, body: answer[at + 4..].to_vec() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn get_retries_during_an_election_and_after_no_other_error() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = Endpoint::open(listener.local_addr().unwrap().port());
        let request_len = endpoint.request("GET / HTTP/1.0", &JSON, b"").len();
        let server = std::thread::spawn(move || {
            for (status, body) in [(503, ""), (503, ""), (200, "7"), (500, "broken")] {
                let (mut stream, _) = listener.accept().unwrap();
                stream.read_exact(&mut vec![0; request_len]).unwrap();
                write!(stream, "HTTP/1.0 {status} X\r\n\r\n{body}").unwrap();
            }
        });
        assert_eq!(endpoint.get("/").unwrap(), 7);
        assert!(format!("{:#}", endpoint.get("/").unwrap_err()).ends_with("it answered 500: broken"));
        server.join().unwrap();
    }

    #[test]
    fn status_and_body_are_told_apart() {
        let answer = parse(b"HTTP/1.0 503 Busy\r\na: b\r\n\r\n{\"x\":1}").unwrap();
        assert_eq!((answer.status, answer.json().unwrap()["x"].as_u64()), (503, Some(1)));
        assert!(parse(b"HTTP/1.0 200 OK\r\n").is_err() && parse(b"\r\n\r\n").is_err());
        let cut = parse(b"HTTP/1.0 200 OK\r\n\r\n[7").unwrap();
        assert!(cut.json().unwrap_err().to_string().contains("no JSON"));
    }
}
