//! Reading what a chunk lacks from its pack.

use super::Reader;
use crate::gateway::chunk::{Chunk, Pack, Swap};
use crate::gateway::clones::Found;
use crate::gateway::cluster::Cluster;
use crate::gateway::packs::Unreadable;
use crate::gateway::volume::{Unread, count};
use crate::ports::Runtime;
use tracing::error;

impl<R: Runtime, C: Cluster> Reader<R, C> {
    /// Blocks are lost if they fail twice in the same fragments, and the epoch was confirmed in between. *A newer
    /// gateway, or a commit whose outcome is unknown, may have had these fragments deleted.*
    pub(super) async fn read_pack(&self, chunk: &Chunk, pack: &Pack, found: &mut Found) -> Result<(), Unread> {
        let Some(span) = found.missing_span() else { return Ok(()) };
        count(&pack.reads, 1);
        let mut suspect = None;
        loop {
            let (changed, view) = (chunk.changed.listen(), self.volume.versions.head_view());
            let read =
                self.packs.read(self.packs.own(pack), &view, span.clone(), |block| found.is_missing(block)).await;
            let why = match read {
                Ok(blocks) => {
                    crate::reached!("read from a pack");
                    found.take(blocks, self.volume.ciphers.own(chunk.index));
                    return Ok(());
                }
                Err(why) => why,
            };
            self.volume.check_stopped()?;
            if why == Unreadable::Lost && crate::mutant!("a pack is given up unconfirmed") {
                return Err(Unread::Lost);
            }
            if chunk.is_replaced() {
                return Err(Unread::GaveWay);
            }
            if why == Unreadable::Unavailable || chunk.swap() != Swap::None || pack.is_moving.get() {
                return Err(Unread::NotNow(changed));
            }
            let failed = Some(pack.info().clone());
            if failed == suspect {
                let volume = self.volume.name();
                error!(%volume, pack = %pack.id, ?span, "too many fragments fail: the guest gets an I/O error");
                return Err(Unread::Lost);
            }
            suspect = failed;
            self.confirmations.confirm_epoch().await?;
        }
    }
}
