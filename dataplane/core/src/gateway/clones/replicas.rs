//! What replicas of an ancestor are asked: to read blocks, and which blocks there are.

use super::Ancestors;
use super::ask::{Asked, NoAnswer, Question, RETRY};
use super::layers::{Kind, Layer, SharedReplica};
use crate::bitmap::BlockSet;
use crate::gateway::cluster::Cluster;
use crate::gateway::peers::{Blocks, are_of, is_answer};
use crate::gateway::volume::{Stopped, Unread};
use crate::ports::Runtime;
use levee_buffer::Bytes;
use levee_proto::ChunkId;
use levee_proto::wire::{BlockKind, Reply, Request, Status};
use std::ops::Range;
use std::rc::Rc;

/// To read consecutive blocks of the chunk at a position.
pub(super) struct Read<'a>(pub u32, pub &'a Range<u32>);

impl Question for Read<'_> {
    type Answer = Blocks;

    fn blocks(&self) -> Option<&Range<u32>> {
        Some(self.1)
    }

    fn request(&self, replica: &SharedReplica) -> Request {
        let (block, count) = (self.1.start, self.1.end - self.1.start);
        if replica.kind == Kind::Gateway {
            return Request::ReadRestoring { volume: replica.volume, index: self.0, block, count };
        }
        Request::ReadShared {
            volume: replica.volume,
            chunk: replica.chunk,
            replica: replica.place.replica,
            disk: replica.place.disk,
            view: replica.view.clone(),
            block,
            count,
        }
    }

    fn take(&self, replica: &SharedReplica, is_local: bool, reply: Reply, data: Bytes) -> Result<Blocks, NoAnswer> {
        // A local store hands over the buffer that it has just verified.
        let is_good =
            |entries: &[_]| if is_local { are_of(entries, self.1) } else { is_answer(entries, &data, self.1) };
        match reply {
            Reply::Read { mut entries, .. }
                if is_good(&entries) || crate::mutant!("an ancestor's answer is not checked") =>
            {
                for entry in entries.iter_mut().filter(|e| replica.kind == Kind::Mirror && e.kind == BlockKind::Absent)
                {
                    entry.kind = BlockKind::Zero;
                }
                Ok((entries, data))
            }
            Reply::Read { .. } => Err(NoAnswer::Other("data does not match its checksum on arrival".into())),
            Reply::Error { status: Status::Corrupt, detail } => Err(NoAnswer::Bad(detail)),
            other => Err(NoAnswer::Other(format!("{other:?}"))),
        }
    }
}

/// Which blocks the ancestor has an entry of, or only those with data. Its own replicas are asked: a mirror does not
/// tell what the ancestor has itself.
struct Which {
    only_data: bool,
}

impl Question for Which {
    type Answer = BlockSet;

    fn suits(&self, replica: &SharedReplica) -> bool {
        replica.kind == Kind::Own
    }

    fn request(&self, of: &SharedReplica) -> Request {
        Request::Presence {
            volume: of.volume,
            chunk: of.chunk,
            replica: of.place.replica,
            disk: of.place.disk,
            view: of.view.clone(),
            only_data: self.only_data,
        }
    }

    fn take(&self, _: &SharedReplica, _: bool, reply: Reply, _: Bytes) -> Result<BlockSet, NoAnswer> {
        let Reply::Presence { bits } = reply else { return Err(NoAnswer::Other(format!("{reply:?}"))) };
        BlockSet::from_bits(&bits).ok_or_else(|| NoAnswer::Other("a bitmap of another length".into()))
    }
}

/// What an ancestor's chunk has, without its pack.
pub(super) enum Own<T> {
    Found(T),
    /// The ancestor has nothing of the chunk any more, which held no data.
    Gone,
    /// The chunk has been packed since it was looked up.
    Replaced,
}

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    /// Reads consecutive blocks from the replicas of an ancestor's chunk. Asks one replica after the other for as long
    /// as it takes, and block by block where no replica can read all of them: each may be good somewhere else. A block
    /// is lost when all replicas fail to read it twice, and the meta server has named no others in between.
    pub(super) async fn read_replicas(
        self: &Rc<Self>,
        layer: &Layer,
        chunk: (u32, ChunkId),
        blocks: &Range<u32>,
    ) -> Result<Own<Blocks>, Unread> {
        let mut is_last_try = false;
        loop {
            match self.ask(layer, chunk, &Read(chunk.0, blocks)).await? {
                Asked::Answer(read) => return Ok(Own::Found(read)),
                Asked::Gone => return Ok(Own::Gone),
                Asked::Replaced => return Ok(Own::Replaced),
                Asked::Bad { .. } if blocks.len() > 1 => return self.read_singly(layer, chunk, blocks).await,
                Asked::Bad { everywhere: true } if is_last_try => return Err(Unread::Lost),
                // There may be others by now.
                Asked::Bad { everywhere } => {
                    let is_current = self.look_for_replicas().await;
                    is_last_try = (everywhere && is_current) || crate::mutant!("a clone gives a block up unconfirmed");
                    if !is_current {
                        self.volume.pause(RETRY).await;
                    }
                }
            }
        }
    }

    /// For a range with blocks that are not needed, and so must not make the read fail. `None`: read only the others.
    pub(super) async fn try_to_read(
        self: &Rc<Self>,
        layer: &Layer,
        index: u32,
        blocks: &Range<u32>,
    ) -> Result<Option<Blocks>, Stopped> {
        let Some(chunk) = layer.chunk(index).filter(|it| it.pack.is_none() && !layer.is_restoring()) else {
            return Ok(None);
        };
        let asked = self.ask(layer, (index, chunk.id), &Read(index, blocks)).await?;
        Ok(if let Asked::Answer(read) = asked { Some(read) } else { None })
    }

    async fn read_singly(
        self: &Rc<Self>,
        layer: &Layer,
        chunk: (u32, ChunkId),
        blocks: &Range<u32>,
    ) -> Result<Own<Blocks>, Unread> {
        let (mut entries, mut data) = (Vec::with_capacity(blocks.len()), Vec::new());
        for block in blocks.clone() {
            let (entry, bytes) = match Box::pin(self.read_replicas(layer, chunk, &(block..block + 1))).await? {
                Own::Found(read) => read,
                other => return Ok(other),
            };
            entries.extend_from_slice(&entry);
            data.extend_from_slice(&bytes);
        }
        Ok(Own::Found((entries.into(), data.into())))
    }

    /// The blocks of which the replicas have an entry, or only those with data.
    pub(super) async fn ask_which(
        self: &Rc<Self>,
        layer: &Layer,
        chunk: (u32, ChunkId),
        only_data: bool,
    ) -> Result<Own<BlockSet>, Stopped> {
        Ok(match self.ask(layer, chunk, &Which { only_data }).await? {
            Asked::Answer(blocks) => Own::Found(blocks),
            Asked::Replaced => Own::Replaced,
            // Nothing is read for it, so nothing can be bad.
            Asked::Gone | Asked::Bad { .. } => Own::Gone,
        })
    }
}
