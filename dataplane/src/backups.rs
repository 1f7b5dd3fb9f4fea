//! Reads backups for volumes that are being restored, on threads of their own: repositories may be slow, and what comes
//! from them has to be unpacked. What was read last is kept for a while, for all volumes.

use anyhow::Result;
use levee_backup::{Cache, Key, Restore};
use levee_buffer::Bytes;
use levee_core::gateway::NotDone;
use levee_proto::api::{ByteRange, RestoreSource};
use levee_proto::units::BLOCK_SIZE;
use levee_proto::wire::MAX_BLOCKS;
use levee_reactor::promptly;
use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tracing::warn;
use uuid::Uuid;

/// Reads that may wait to be taken.
const QUEUE: usize = 256;
const THREADS: usize = 2;
/// Pieces that are being read for volumes, or wait to be written into them: this bounds their memory to 384 MiB. One
/// volume takes at most 80, so one that cannot be written to holds up no other.
const PIECES: usize = 96;
/// What guests ask for is smaller, and does not wait for pieces.
const GUEST_READ: u64 = MAX_BLOCKS as u64 * BLOCK_SIZE as u64;
/// When nothing was asked for so long, everything that was kept is forgotten.
const IDLE: Duration = Duration::from_secs(60);

type Answer = Result<Bytes, NotDone>;

enum Ask {
    Read(RestoreSource, ByteRange, async_channel::Sender<Answer>),
    /// The volume has everything.
    End(RestoreSource),
}

/// A core's way there. A cheap handle.
#[derive(Clone)]
pub struct Backups(async_channel::Sender<Ask>);

impl Backups {
    /// `key`: file with the key of repositories that are encrypted.
    pub fn start(key: Option<PathBuf>) -> std::io::Result<Backups> {
        let (asks, asked) = async_channel::bounded(QUEUE);
        std::thread::Builder::new().name("backups".into()).spawn(move || {
            crate::allocator::use_mimalloc();
            serve(key, &asked);
        })?;
        Ok(Backups(asks))
    }

    pub fn read(&self, source: &RestoreSource, range: ByteRange) -> impl Future<Output = Answer> + use<> {
        let (answer, answered) = async_channel::bounded(1);
        let (asks, ask) = (self.0.clone(), Ask::Read(source.clone(), range, answer));
        async move {
            let ended = || NotDone::Retry("the daemon is stopping".into());
            asks.send(ask).await.map_err(|_| ended())?;
            let answer = answered.recv();
            let answer = if range.length <= GUEST_READ { promptly(answer).await } else { answer.await };
            answer.unwrap_or_else(|_| Err(ended()))
        }
    }

    /// Nothing more is needed of the backup. If this is not heard, the repository forgets the restore by itself.
    pub fn end(&self, source: &RestoreSource) {
        let _ = self.0.try_send(Ask::End(source.clone()));
    }
}

/// Carries out what is asked for, until all cores have ended.
fn serve(key: Option<PathBuf>, asked: &async_channel::Receiver<Ask>) {
    // Most daemons never restore anything.
    while let Ok(first) = futures_lite::future::block_on(asked.recv()) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(THREADS).enable_all().build();
        match runtime {
            Ok(runtime) => runtime.block_on(work(key.clone(), first, asked)),
            Err(e) => warn!("backups cannot be read: {e}"),
        }
    }
}

async fn work(key: Option<PathBuf>, first: Ask, asked: &async_channel::Receiver<Ask>) {
    let pieces = Arc::new(Semaphore::new(PIECES));
    let restores = Arc::new(Restores { key, open: Mutex::default(), cache: Arc::default(), pieces });
    let mut running = JoinSet::new();
    running.spawn(restores.clone().answer(first));
    loop {
        let next = tokio::time::timeout(IDLE, asked.recv()).await;
        while running.try_join_next().is_some() {}
        match next {
            Ok(Ok(ask)) => _ = running.spawn(restores.clone().answer(ask)),
            // A repository may take longer to answer.
            Err(_) if !running.is_empty() => {}
            Ok(Err(_)) | Err(_) => break,
        }
    }
}

/// The backups that volumes of this host are being restored from.
struct Restores {
    key: Option<PathBuf>,
    open: Mutex<BTreeMap<Uuid, Arc<OnceCell<Restore>>>>,
    cache: Arc<Cache>,
    pieces: Arc<Semaphore>,
}

/// Has its turn until nobody needs its bytes any more.
struct Piece {
    bytes: Bytes,
    _turn: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Restores {
    async fn answer(self: Arc<Self>, ask: Ask) {
        match ask {
            Ask::Read(source, range, answer) => {
                let read = self.read(&source, range).await;
                let _ = answer.send(read.map_err(|e| NotDone::Retry(format!("{e:#}")))).await;
            }
            Ask::End(source) => {
                if let Err(e) = self.end(&source).await {
                    warn!("{} was not told that a volume is restored: {e:#}", source.repository);
                }
            }
        }
    }

    fn slot(&self, id: Uuid) -> Arc<OnceCell<Restore>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).entry(id).or_default().clone()
    }

    async fn open(&self, source: &RestoreSource) -> Result<Restore> {
        let key = self.key.as_deref().map(Key::read).transpose()?;
        Restore::open(&source.repository, key, source.id, &source.content, self.cache.clone()).await
    }

    async fn read(&self, source: &RestoreSource, range: ByteRange) -> Result<Bytes> {
        let slot = self.slot(source.id);
        let restore = slot.get_or_try_init(|| self.open(source)).await?;
        if range.length <= GUEST_READ {
            return restore.read_for_guest(range.offset, range.length).await.map(Bytes::from);
        }
        let _turn = self.pieces.clone().acquire_owned().await?;
        let bytes = Bytes::from(restore.read(range.offset, range.length).await?);
        Ok(if bytes.is_empty() { bytes } else { Bytes::from_owner(Piece { bytes, _turn }) })
    }

    async fn end(&self, source: &RestoreSource) -> Result<()> {
        let slot = self.slot(source.id);
        slot.get_or_try_init(|| self.open(source)).await?.end().await?;
        self.open.lock().unwrap_or_else(PoisonError::into_inner).remove(&source.id);
        Ok(())
    }
}
