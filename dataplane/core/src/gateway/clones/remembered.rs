//! Reading ancestors through what the host remembers of them ([`crate::shared`]).
//!
//! What nobody knows is read for everybody. What another reader has asked for already, on whichever core, is waited
//! for; if it gives up, whoever waited looks again, and one of them goes on. A wait has an end, for who asked first may
//! know less than others about where the replicas are: then one of those who wait takes its place. Never all of them at
//! once: where disks are slow, a hundred readers that ask for the same make it worse.

use super::Ancestors;
use super::found::Found;
use super::layers::Layer;
use crate::bitmap::BlockSet;
use crate::gateway::cluster::Cluster;
use crate::gateway::volume::{Stopped, Unread};
use crate::ports::Runtime;
use crate::shared::{Claim, Content, LookUp, SharedBlocks, Source, Wait};
use crate::sync::{collect_all, timeout};
use levee_buffer::List;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// So long another reader is waited for, before one of those who wait reads as well.
const MAX_WAIT: Duration = Duration::from_secs(2);

/// What became of a wait.
enum Waited {
    Found(Vec<Content>),
    /// Somebody else's turn: to be looked up again.
    GaveUp,
    /// Our turn.
    TooLong(Claim),
}

impl<R: Runtime, C: Cluster> Ancestors<R, C> {
    /// Reads blocks of one stripe unit of an ancestor.
    pub(super) async fn read_remembered(
        self: &Rc<Self>,
        shared: &SharedBlocks,
        layer: &Layer,
        index: u32,
        mut runs: List<Range<u32>>,
        found: &mut Found,
    ) -> Result<(), Unread> {
        let source = layer.source(index);
        let cipher = self.volume.ciphers.of(layer.volume, index);
        while !runs.is_empty() {
            let LookUp { known, claims, waits } = shared.look_up(source, &runs);
            known.into_iter().for_each(|(block, content)| found.take_content(block, content, cipher));
            self.read_claimed(layer, index, claims, found).await?;
            runs.clear();
            for wait in waits {
                let blocks = wait.blocks();
                match self.wait_for(shared, source, wait).await? {
                    Waited::Found(all) => blocks.zip(all).for_each(|(b, one)| found.take_content(b, one, cipher)),
                    Waited::GaveUp => runs.push(blocks),
                    Waited::TooLong(claim) => self.read_claimed(layer, index, [claim].into(), found).await?,
                }
            }
        }
        Ok(())
    }

    /// Reads for everybody.
    async fn read_claimed(
        self: &Rc<Self>,
        layer: &Layer,
        index: u32,
        claims: List<Claim>,
        found: &mut Found,
    ) -> Result<(), Unread> {
        let read = async |claim: Claim| {
            let read = self.read_blocks(layer, index, &claim.blocks()).await?;
            if let Some((entries, data)) = &read {
                claim.fulfil(Content::of(entries, data));
            }
            Ok::<_, Unread>(read)
        };
        let reads: List<_> = collect_all(claims.into_iter().map(read)).await;
        for read in reads {
            if let Some(blocks) = read? {
                found.take(blocks, self.volume.ciphers.of(layer.volume, index));
            }
        }
        Ok(())
    }

    /// Waits for what another reader finds.
    async fn wait_for(&self, shared: &SharedBlocks, source: Source, mut wait: Wait) -> Result<Waited, Stopped> {
        let ended = timeout(&self.volume.rt, MAX_WAIT, self.volume.rt.promptly(&mut wait)).await;
        crate::reached!("reader of an ancestor waited for another");
        self.volume.check_stopped()?;
        Ok(match ended {
            Some(Some(contents)) => Waited::Found(contents),
            Some(None) => Waited::GaveUp,
            None => shared.supersede(source, &wait).map_or(Waited::GaveUp, Waited::TooLong),
        })
    }

    /// The blocks that an ancestor has of a chunk.
    pub(super) async fn remembered_presence(
        self: &Rc<Self>,
        shared: &SharedBlocks,
        layer: &Layer,
        index: u32,
    ) -> Result<Arc<BlockSet>, Stopped> {
        let source = layer.source(index);
        loop {
            let LookUp { mut known, mut claims, mut waits } = shared.look_up_presence(source);
            let mut content = known.pop().map(|(_, content)| content);
            if let Some(wait) = waits.pop() {
                match self.wait_for(shared, source, wait).await? {
                    Waited::Found(mut contents) => content = contents.pop(),
                    Waited::GaveUp => {}
                    Waited::TooLong(claim) => claims.push(claim),
                }
            }
            if let Some(claim) = claims.pop() {
                let found = self.ask_presence(layer, index).await?;
                let Some(found) = found else { return Ok(Arc::default()) };
                claim.fulfil(vec![Content::Presence(found.clone())]);
                return Ok(found);
            }
            if let Some(Content::Presence(found)) = content {
                return Ok(found);
            }
        }
    }
}
