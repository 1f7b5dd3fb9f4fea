//! The greeting, the framing of options, and TLS. This is all that a stranger can reach.
//!
//! Nothing is read ahead, so no plaintext that was sent before TLS can be taken for a part of the secured stream.

use crate::limits::MAX_OPTION;
use anyhow::{Result, bail, ensure};
use bytes::BufMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;

pub const OPTION_MAGIC: u64 = u64::from_be_bytes(*b"IHAVEOPT");
pub const REPLY_MAGIC: u64 = 0x0003_e889_0455_65a9;
pub const FIXED_NEWSTYLE: u32 = 1;
const NO_ZEROES: u32 = 2;

pub const OPT_EXPORT_NAME: u32 = 1;
pub const OPT_ABORT: u32 = 2;
pub const OPT_STARTTLS: u32 = 5;
pub const REP_ACK: u32 = 1;
pub const REP_ERROR: u32 = 1 << 31;
const ERR_TLS_REQUIRED: u32 = REP_ERROR + 5;

pub trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// A client that has not chosen an export yet.
pub struct Client {
    pub stream: Box<dyn Stream>,
    pub wants_padding: bool,
    /// The option that is being answered.
    option: u32,
}

impl Client {
    /// Greets a client. With `tls`, it succeeds only if the client has a valid certificate.
    pub async fn admit(mut stream: Box<dyn Stream>, tls: Option<TlsAcceptor>) -> Result<Client> {
        let mut greeting = b"NBDMAGIC".to_vec();
        greeting.put_u64(OPTION_MAGIC);
        greeting.put_u16((FIXED_NEWSTYLE | NO_ZEROES) as u16);
        stream.write_all(&greeting).await?;
        let flags = stream.read_u32().await?;
        ensure!(flags & !NO_ZEROES == FIXED_NEWSTYLE, "the client does not use the fixed newstyle handshake");
        let mut client = Client { stream, wants_padding: flags & NO_ZEROES == 0, option: 0 };
        let Some(tls) = tls else { return Ok(client) };
        loop {
            match client.next_option().await? {
                (OPT_STARTTLS, data) if data.is_empty() => break,
                (OPT_EXPORT_NAME | OPT_ABORT, _) => bail!("the client does not use TLS"),
                _ => client.reply(ERR_TLS_REQUIRED, b"use TLS with a client certificate").await?,
            }
        }
        client.reply(REP_ACK, &[]).await?;
        Ok(Client { stream: Box::new(tls.accept(client.stream).await?), ..client })
    }

    pub async fn next_option(&mut self) -> Result<(u32, Vec<u8>)> {
        ensure!(self.stream.read_u64().await? == OPTION_MAGIC, "an option has a wrong magic number");
        self.option = self.stream.read_u32().await?;
        let len = self.stream.read_u32().await?;
        ensure!(len <= MAX_OPTION, "an option has {len} bytes, more than {MAX_OPTION}");
        let mut data = vec![0; len as usize];
        self.stream.read_exact(&mut data).await?;
        Ok((self.option, data))
    }

    pub async fn reply(&mut self, kind: u32, data: &[u8]) -> Result<()> {
        let mut reply = REPLY_MAGIC.to_be_bytes().to_vec();
        reply.put_u32(self.option);
        reply.put_u32(kind);
        reply.put_u32(data.len() as u32);
        reply.put_slice(data);
        self.send(&reply).await
    }

    pub async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes).await?;
        Ok(self.stream.flush().await?)
    }
}
