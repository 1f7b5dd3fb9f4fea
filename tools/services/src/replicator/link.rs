//! Messages over a TLS connection.
//!
//! Each side begins with [`MAGIC`] and the oldest version of its messages. A frame is three little-endian `u32`:
//! the lengths of the JSON, of JSON and data together, and of the zstd frame that follows. A frame of zeros is a ping.

use crate::limits::{MAX_REPLICATION_MESSAGE, REPLICATION_LINGER, REPLICATION_PING, REPLICATION_SILENCE};
use anyhow::{Context, ensure};
use levee_replication::{Error, FORMAT, Link, Message, OLDEST_FORMAT, Result};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

const MAGIC: [u8; 8] = *b"LVREPLIC";
const HEADER: usize = 12;
const ZSTD_LEVEL: i32 = 1;

pub struct TlsLink {
    outgoing: mpsc::Sender<Message>,
    incoming: Mutex<mpsc::Receiver<Message>>,
    /// Why the connection was lost.
    loss: watch::Receiver<Option<String>>,
    task: JoinSet<()>,
}

impl TlsLink {
    pub fn new(stream: impl AsyncRead + AsyncWrite + 'static) -> TlsLink {
        let ((outgoing, to_write), (was_read, incoming)) = (mpsc::channel(1), mpsc::channel(2));
        let ((lose, loss), (reader, writer), mut task) =
            (watch::channel(None), tokio::io::split(stream), JoinSet::new());
        task.spawn_local(async move {
            let mut read = Box::pin(read_all(reader, was_read));
            let error = tokio::select! {
                error = &mut read => error,
                // The other side may have said why it has closed the connection.
                written = write_all(writer, to_write) => timeout(REPLICATION_LINGER, read).await.unwrap_or(written),
            };
            lose.send_replace(Some(error.err().map_or("it was closed".into(), |error| format!("{error:#}"))));
        });
        TlsLink { outgoing, incoming: Mutex::new(incoming), loss, task }
    }

    /// Delivers what was sent. Closing a socket with unread data would reset the connection instead.
    pub async fn close(self) {
        let TlsLink { outgoing, incoming, mut task, .. } = self;
        drop((outgoing, incoming));
        _ = timeout(2 * REPLICATION_LINGER, task.join_next()).await;
    }

    async fn error(&self) -> Error {
        let why = self.loss.clone().wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        Error::failed(format!("the connection to the other site was lost: {}", why.unwrap_or_default()))
    }
}

impl Link for TlsLink {
    async fn send(&self, message: Message) -> Result<()> {
        match self.outgoing.send(message).await {
            Ok(()) => Ok(()),
            Err(_) => Err(self.error().await),
        }
    }

    async fn receive(&self) -> Result<Message> {
        let message = self.incoming.lock().await.recv().await;
        match message {
            Some(message) => Ok(message),
            None => Err(self.error().await),
        }
    }

    async fn lost(&self) {
        self.error().await;
    }
}

async fn write_all(mut writer: impl AsyncWrite + Unpin, mut messages: mpsc::Receiver<Message>) -> anyhow::Result<()> {
    let mut frame = [&MAGIC[..], &OLDEST_FORMAT.to_le_bytes()].concat();
    loop {
        writer.write_all(&frame).await?;
        writer.flush().await?;
        frame = match timeout(REPLICATION_PING, messages.recv()).await {
            Ok(Some(message)) => encode(message)?,
            Ok(None) => return Ok(writer.shutdown().await?),
            Err(_) => vec![0; HEADER],
        };
    }
}

fn encode(mut message: Message) -> anyhow::Result<Vec<u8>> {
    let mut plain = serde_json::to_vec(&message)?;
    let json = plain.len();
    if let Some(data) = message.data() {
        plain.append(data);
    }
    ensure!(plain.len() <= MAX_REPLICATION_MESSAGE, "a message is too long");
    let packed = zstd::bulk::compress(&plain, ZSTD_LEVEL)?;
    let lengths = [json, plain.len(), packed.len()].map(|length| (length as u32).to_le_bytes());
    Ok([lengths.as_flattened(), &packed].concat())
}

async fn read_all(mut reader: impl AsyncRead + Unpin, messages: mpsc::Sender<Message>) -> anyhow::Result<()> {
    let begin = read_exactly(&mut reader, HEADER).await?;
    ensure!(begin[..MAGIC.len()] == MAGIC, "the peer is not a Levee replicator");
    let format = number(&begin, 2);
    ensure!(
        (OLDEST_FORMAT..=FORMAT).contains(&(format as u32)),
        "the peer speaks version {format}, and this replicator version {FORMAT}"
    );
    loop {
        let header = read_exactly(&mut reader, HEADER).await?;
        let [json, plain, packed] = [0, 1, 2].map(|at| number(&header, at));
        let is_bounded = json <= plain && plain <= MAX_REPLICATION_MESSAGE && packed <= 2 * MAX_REPLICATION_MESSAGE;
        ensure!(is_bounded, "a message is too long");
        if packed > 0 {
            // Nobody receives after `close`.
            _ = messages.send(decode(&read_exactly(&mut reader, packed).await?, json, plain)?).await;
        }
    }
}

fn number(header: &[u8], at: usize) -> usize {
    u32::from_le_bytes(header.as_chunks().0[at]) as usize
}

fn decode(packed: &[u8], json: usize, length: usize) -> anyhow::Result<Message> {
    let mut plain = zstd::bulk::decompress(packed, length).context("a message cannot be decompressed")?;
    ensure!(plain.len() == length, "a message has the wrong length");
    let mut message: Message = serde_json::from_slice(&plain[..json]).context("a message is malformed")?;
    if let Some(data) = message.data() {
        *data = plain.split_off(json);
    }
    Ok(message)
}

/// The timeout is for each piece, so that a slow link is not taken for a dead one.
async fn read_exactly(reader: &mut (impl AsyncRead + Unpin), length: usize) -> anyhow::Result<Vec<u8>> {
    let (mut bytes, mut filled) = (vec![0; length], 0);
    while filled < length {
        let read = timeout(REPLICATION_SILENCE, reader.read(&mut bytes[filled..])).await.context("it is silent")?;
        match read {
            Ok(count) if count > 0 => filled += count,
            Err(error) if error.kind() != std::io::ErrorKind::UnexpectedEof => return Err(error.into()),
            _ => anyhow::bail!("it was closed"),
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_replication::{Batch, Run};

    async fn read(frames: &[&[u8]]) -> (Vec<Message>, String) {
        let (sender, mut receiver) = mpsc::channel(8);
        let error = read_all(&frames.concat()[..], sender).await.unwrap_err();
        (std::iter::from_fn(|| receiver.try_recv().ok()).collect(), error.to_string())
    }

    #[tokio::test]
    async fn data_arrives_and_malformed_frames_end_the_connection() {
        let begin = [&MAGIC[..], &FORMAT.to_le_bytes()].concat();
        let batch = Batch { runs: vec![Run::Data(0, 4096)], data: vec![7; 4096], ..Batch::default() };
        let frame = encode(Message::Data(batch)).unwrap();
        let (messages, _) = read(&[&begin, &[0; HEADER], &frame]).await;
        assert!(matches!(&messages[..], [Message::Data(batch)] if batch.data == [7; 4096]));

        assert!(read(&[b"GET / HTTP/1.1\r\n"]).await.1.contains("not a Levee replicator"));
        assert!(read(&[&MAGIC, &[9, 0, 0, 0]]).await.1.contains("version 9"));
        assert!(read(&[&begin, &[0xff; HEADER]]).await.1.contains("too long"));
        for at in 0..HEADER {
            let mut wrong = frame.clone();
            wrong[at] ^= 0x10;
            assert!(read(&[&begin, &wrong]).await.0.is_empty(), "byte {at}");
        }
    }
}
