//! The route to a volume on another host: the NBD server there.
//!
//! It never connects again once it has sent a request, because the server might still execute that request later.

use super::handshake::{FIXED_NEWSTYLE, OPT_STARTTLS, OPTION_MAGIC, REP_ACK, REP_ERROR, REPLY_MAGIC, Stream};
use super::listener::tune;
use super::negotiate::{INFO_EXPORT, OPT_GO, REP_INFO, numbered};
use super::tls;
use super::transmit::{
    CMD_FLUSH, CMD_READ, CMD_TRIM, CMD_WRITE, CMD_WRITE_ZEROES, NO_HOLE, READ_ONLY, REQUEST_MAGIC, SIMPLE_MAGIC,
};
use crate::job::{Command, Job, Kind};
use crate::limits::{HANDSHAKE_TIME, MAX_OPTION, PEER_RETRY, ROUTE_LOOK, STREAM_BUFFER};
use crate::line::{Driver, Line, Link, Route};
use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use nix::errno::Errno;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::path::Path;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

/// How the NBD servers of other hosts are reached.
#[derive(Clone)]
pub struct Peers {
    port: u16,
    tls: tls::Reloading<TlsConnector>,
}

/// Jobs that wait for their replies, by cookie.
type Sent = RefCell<BTreeMap<u64, Job>>;

impl Peers {
    pub fn new(port: u16, certificates: &Path) -> Result<Peers> {
        Ok(Peers { port, tls: tls::connector(certificates)? })
    }

    pub fn route(&self, host: String, export: String, read_only: bool) -> Route {
        let target = Target { peers: self.clone(), host, export, read_only };
        Route::new(move |driver| {
            let (line, sent) = (driver.line.clone(), Sent::default());
            let unwanted = async {
                while line.keeps_route() {
                    sleep(ROUTE_LOOK).await;
                }
            };
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
                tokio::select! {
                    () = target.carry(driver, &sent) => {}
                    () = unwanted => {}
                }
            });
            driver.put_back(sent.into_inner().into_values());
            Ok(())
        })
    }
}

struct Target {
    peers: Peers,
    host: String,
    export: String,
    read_only: bool,
}

impl Target {
    async fn carry(&self, driver: &mut Driver, sent: &Sent) {
        let server = format!("the NBD server on {}, port {}", self.host, self.peers.port);
        let (stream, size) = loop {
            match timeout(HANDSHAKE_TIME, self.open()).await.context("it does not answer").flatten() {
                Ok(opened) => break opened,
                Err(error) => driver.complain(&error.context(format!("cannot use {server}"))),
            }
            sleep(PEER_RETRY).await;
        };
        driver.set_size(size);
        let (input, output) = tokio::io::split(stream);
        let Err(error) = tokio::try_join!(
            send(output, &driver.line, &mut driver.backlog, sent),
            receive(BufReader::with_capacity(STREAM_BUFFER, input), &driver.line, sent),
        );
        driver.complain(&error.context(format!("lost {server}")));
    }

    /// The connection, and the size of the export.
    async fn open(&self) -> Result<(Box<dyn Stream>, u64)> {
        let mut plain = TcpStream::connect((self.host.as_str(), self.peers.port)).await?;
        tune(&plain)?;
        let (_, magic, _) = (plain.read_u64().await?, plain.read_u64().await?, plain.read_u16().await?);
        ensure!(magic == OPTION_MAGIC, "it does not speak NBD");
        plain.write_u32(FIXED_NEWSTYLE).await?;
        ask(&mut plain, OPT_STARTTLS, &[]).await?;
        let mut stream = self.peers.tls.current().connect(self.host.clone().try_into()?, plain).await?;
        let mut choice = numbered(self.export.len(), &self.export);
        choice.put_u16(0);
        let info = ask(&mut stream, OPT_GO, &choice).await?;
        let mut info = info.as_slice();
        let (size, flags) = (info.try_get_u64()?, info.try_get_u16()?);
        ensure!(self.read_only || flags & READ_ONLY == 0, "it is read-only");
        Ok((Box::new(stream), size))
    }
}

/// Sends an option. Returns what the replies say about the export, if anything.
async fn ask(stream: &mut impl Stream, option: u32, data: &[u8]) -> Result<Vec<u8>> {
    let mut request = OPTION_MAGIC.to_be_bytes().to_vec();
    request.put_u32(option);
    request.put_u32(data.len() as u32);
    request.put_slice(data);
    stream.write_all(&request).await?;
    stream.flush().await?;
    let mut export = Vec::new();
    loop {
        let is_reply = stream.read_u64().await? == REPLY_MAGIC && stream.read_u32().await? == option;
        let (kind, len) = (stream.read_u32().await?, stream.read_u32().await?);
        ensure!(is_reply && len <= MAX_OPTION, "its reply is malformed");
        let mut data = vec![0; len as usize];
        stream.read_exact(&mut data).await?;
        ensure!(kind < REP_ERROR, "it says {:?}", String::from_utf8_lossy(&data));
        match (kind, data.strip_prefix(&INFO_EXPORT.to_be_bytes())) {
            (REP_ACK, _) => return Ok(export),
            (REP_INFO, Some(info)) => export = info.to_vec(),
            _ => {}
        }
    }
}

async fn send(
    mut output: impl AsyncWrite + Unpin,
    line: &Line,
    backlog: &mut VecDeque<Job>,
    sent: &Sent,
) -> Result<Infallible> {
    let (mut buffer, mut cookie) = (Vec::new(), 0);
    loop {
        line.exchange(Link::Up, backlog);
        while buffer.len() < STREAM_BUFFER
            && backlog.front().is_some_and(|job| !job.is_barrier || sent.borrow().is_empty())
            && let Some(job) = backlog.pop_front()
        {
            cookie += 1;
            put_request(&mut buffer, cookie, &job.command)?;
            sent.borrow_mut().insert(cookie, job);
        }
        if buffer.is_empty() {
            output.flush().await?;
            line.news.notified().await;
        }
        output.write_all(&buffer).await?;
        buffer.clear();
    }
}

fn put_request(out: &mut Vec<u8>, cookie: u64, command: &Command) -> Result<()> {
    out.put_u32(REQUEST_MAGIC);
    out.put_u16(if command.kind == Kind::Fill { NO_HOLE } else { 0 });
    out.put_u16(match command.kind {
        Kind::Read => CMD_READ,
        Kind::Write => CMD_WRITE,
        Kind::Discard => CMD_TRIM,
        Kind::Zero { .. } | Kind::Fill => CMD_WRITE_ZEROES,
        Kind::Flush => CMD_FLUSH,
    });
    out.put_u64(cookie);
    out.put_u64(command.offset);
    out.put_u32(command.len.try_into().context("a request is too long for NBD")?);
    if command.kind == Kind::Write {
        out.put_slice(&command.data);
    }
    Ok(())
}

async fn receive(mut input: impl AsyncRead + Unpin, line: &Line, sent: &Sent) -> Result<Infallible> {
    loop {
        ensure!(input.read_u32().await? == SIMPLE_MAGIC, "a reply has a wrong magic number");
        let (error, cookie) = (input.read_u32().await?, input.read_u64().await?);
        ensure!(error != Errno::ESHUTDOWN as u32, "it no longer has the volume");
        let asked = sent.borrow().get(&cookie).map(|job| (job.command.kind, job.command.len));
        let (kind, len) = asked.context("a reply belongs to no request")?;
        let mut data = vec![0; if kind == Kind::Read && error == 0 { len as usize } else { 0 }];
        input.read_exact(&mut data).await?;
        if let Some(job) = sent.borrow_mut().remove(&cookie) {
            job.answer(if error == 0 { Ok(data) } else { Err(Errno::EIO) });
        }
        if sent.borrow().is_empty() {
            // A barrier may wait for this.
            line.news.notify_one();
        }
    }
}
