//! Makes one connection of a link: over RDMA or TCP, up to the response to its hello.

use crate::config::{ClientConfig, Transport};
use crate::credits::Credits;
use crate::errors::Reason;
use crate::frame::{Frame, Label};
use crate::limits::{MAX_FRAME, MAX_HELLO_FRAME, MOST_PATIENCE, RDMA_PATIENCE, RDMA_TIMEOUT};
use crate::link::{Link, receive_one};
use crate::recv::RecvBuffer;
use crate::stream::Stream;
use crate::upgrade::Upgrade;
use crate::{tcp, verbs};
use futures_lite::future;
use levee_proto::callers::Ticket;
use levee_proto::wire::{Hello, REPLY_BIT, Reply, Request, Versions};
use levee_reactor::sleep;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Id of the hello.
pub(crate) const HELLO_ID: u64 = 0;

/// A connection whose hello was accepted. It ends no other connection before it has entered.
pub(crate) struct Connected {
    pub link: Rc<Link>,
    pub credits: Credits,
    pub ticket: Ticket,
    pub buf: RecvBuffer,
}

/// One attempt to connect.
pub(crate) struct Attempt<'a> {
    config: &'a ClientConfig,
    addresses: Vec<SocketAddr>,
    /// Multiplies the time allowed.
    patience: u32,
    has_timed_out: bool,
}

impl<'a> Attempt<'a> {
    pub async fn new(config: &'a ClientConfig, address: String, patience: u32) -> Result<Attempt<'a>, Reason> {
        let addresses = within(config.limits.connect_timeout, async { tcp::resolve(address).await.map_err(reason) });
        Ok(Attempt { config, addresses: addresses.await?, patience, has_timed_out: false })
    }

    /// It grows while greetings time out. Each of those has cost both ends a handshake, so on overloaded hosts a fixed
    /// limit would keep all attempts from succeeding.
    pub fn next_patience(&self) -> u32 {
        if self.has_timed_out { MOST_PATIENCE.min(2 * self.patience) } else { self.patience }
    }

    /// RDMA counts as failed only if TCP then works: otherwise the peer is down.
    pub async fn connect(&mut self, upgrade: &Upgrade) -> Result<Connected, Reason> {
        match self.config.transport {
            Transport::Rdma => self.over_rdma(RDMA_PATIENCE.max(self.config.limits.connect_timeout)).await,
            Transport::Best if upgrade.is_trusted() && !verbs::devices().is_empty() => {
                match self.over_rdma(RDMA_TIMEOUT * self.patience).await {
                    Err(why) => self.over_tcp().await.inspect(|_| upgrade.fail(why)),
                    connected => connected,
                }
            }
            Transport::Best | Transport::Tcp => self.over_tcp().await,
        }
    }

    /// `timeout`: for connecting to each address.
    pub async fn over_rdma(&mut self, timeout: Duration) -> Result<Connected, Reason> {
        let mut failure = Reason::from("the name has no address");
        for address in self.addresses.clone() {
            let connecting = async { verbs::Stream::connect(self.config.source, address).await.map_err(reason) };
            match within(timeout, connecting).await {
                Ok(stream) => return self.greet(Stream::Rdma(stream)).await,
                Err(why) => failure = why,
            }
        }
        Err(failure)
    }

    async fn over_tcp(&mut self) -> Result<Connected, Reason> {
        let connecting = async { tcp::Stream::connect(&self.addresses).await.map_err(reason) };
        let stream = within(self.config.limits.connect_timeout, connecting).await?;
        self.greet(Stream::Tcp(stream)).await
    }

    async fn greet(&mut self, stream: Stream) -> Result<Connected, Reason> {
        let (begun, allowed) = (Instant::now(), self.config.limits.connect_timeout);
        let greeted = within(allowed * self.patience, greet(self.config, stream)).await;
        self.has_timed_out |= begun.elapsed() >= allowed;
        greeted
    }
}

fn reason(e: std::io::Error) -> Reason {
    e.to_string().into()
}

async fn within<T>(allowed: Duration, step: impl Future<Output = Result<T, Reason>>) -> Result<T, Reason> {
    let late = async {
        sleep(allowed).await;
        Err(format!("no answer within {} ms", allowed.as_millis()).into())
    };
    future::or(step, late).await
}

async fn greet(config: &ClientConfig, stream: Stream) -> Result<Connected, Reason> {
    let ClientConfig { cluster, caller, to, core, .. } = *config;
    let hello = Request::Hello(Hello { cluster, caller, to, core, versions: Versions::SUPPORTED });
    let label = Label::request(hello.kind(), HELLO_ID);
    let (link, mut buf) = (Rc::new(Link::new(stream)), RecvBuffer::new(MAX_HELLO_FRAME));
    if let Some(secured) = config.security.call(link.stream(), cluster, to).await? {
        link.secure(secured, &mut buf);
    }
    link.send_one(label, |out| hello.encode(out)).await?;
    let frame = receive_one(link.stream(), &mut buf).await?;
    buf.set_max_frame(MAX_FRAME);
    let (credits, ticket) = granted(config, &hello, frame)?;
    Ok(Connected { link, credits, ticket, buf })
}

/// What the peer's answer to the hello grants.
fn granted(config: &ClientConfig, hello: &Request, frame: Frame) -> Result<(Credits, Ticket), Reason> {
    if frame.header.kind.get() != hello.kind() | REPLY_BIT {
        return Err("malformed frame: not an answer to the hello".into());
    }
    match Reply::decode(frame.header.kind.get(), frame.header.status.get(), frame.meta, frame.data.len()) {
        Ok(Reply::Hello { max_requests, max_bytes, ticket, version }) if max_requests > 0 => {
            Versions::SUPPORTED.agree(Versions::only(version)).map_err(|e| Reason::from(e.to_string()))?;
            Ok((Credits::new(max_requests.min(config.limits.max_in_flight.max(1)), max_bytes), ticket))
        }
        Ok(Reply::Error { detail, .. }) => Err(format!("it refuses: {detail}").into()),
        Ok(_) => Err("malformed frame: a hello that grants nothing".into()),
        Err(e) => Err(e.to_string().into()),
    }
}
