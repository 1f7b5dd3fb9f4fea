//! The rest of a map: what describes a volume has only its first chunks.

use super::meta::{MetaClient, MetaError};
use levee_proto::api::{ChunkInfo, ChunkPage, MirrorInfo, ParentInfo};
use levee_proto::{CHUNK_SIZE, Epoch, VolumeId};

type Result<T> = std::result::Result<T, MetaError>;

fn again(e: MetaError) -> MetaError {
    MetaError::Unreachable(e.to_string())
}

/// Fetches the chunks that follow those in `chunks`. Two halves of the volume's `positions` are fetched at once, so
/// that the meta server encodes one page while this thread parses another.
async fn fetch_rest(
    chunks: &mut Vec<ChunkInfo>,
    positions: u32,
    page: impl AsyncFn(Option<u32>) -> Result<ChunkPage>,
) -> Result<()> {
    let last = chunks.last().map(|chunk| chunk.index);
    let middle = last.map_or(positions / 2, |last| last.midpoint(positions.max(last)));
    let mut upper = Vec::new();
    tokio::try_join!(fetch_range(chunks, last, middle, &page), fetch_range(&mut upper, Some(middle), u32::MAX, &page))?;
    chunks.append(&mut upper);
    Ok(())
}

/// Appends the chunks whose indexes are above `after`, and at most `end`.
async fn fetch_range(
    chunks: &mut Vec<ChunkInfo>,
    mut after: Option<u32>,
    end: u32,
    page: impl AsyncFn(Option<u32>) -> Result<ChunkPage>,
) -> Result<()> {
    loop {
        let ChunkPage { chunks: found, more } = page(after).await?;
        let [first, last] = [found.first(), found.last()].map(|chunk| chunk.map(|chunk| chunk.index));
        if (more || first.is_some()) && first.min(last) <= after {
            return Err(MetaError::Unreachable("a page of a volume's map does not follow the previous one".into()));
        }
        chunks.extend(found.into_iter().filter(|chunk| chunk.index <= end));
        if !more || last >= Some(end) {
            return Ok(());
        }
        after = last;
    }
}

impl MetaClient {
    /// Asks for what is missing of a volume's map; `epoch`: only while it is the volume's newest.
    pub(super) async fn complete_map(
        &self,
        (volume, epoch): (VolumeId, Option<Epoch>),
        size: u64,
        chunks: &mut Vec<ChunkInfo>,
        more: &mut bool,
    ) -> Result<()> {
        if std::mem::take(more) {
            let positions = u32::try_from(size / CHUNK_SIZE).unwrap_or(u32::MAX);
            fetch_rest(chunks, positions, async |after| self.map_page(volume, epoch, after).await).await?;
        }
        Ok(())
    }

    /// The same of a volume's ancestors, and of what mirrors them. One that is gone meanwhile says nothing of the
    /// volume itself: it is asked again which there are.
    pub(super) async fn complete_ancestors(&self, parent: &mut Option<ParentInfo>) -> Result<()> {
        let mut next = parent.as_mut();
        while let Some(ancestor) = next {
            let ParentInfo { volume, size, chunks, more, .. } = ancestor;
            self.complete_map((*volume, None), *size, chunks, more).await.map_err(again)?;
            for MirrorInfo { volume, chunks, more, .. } in &mut ancestor.mirrors {
                self.complete_map((*volume, None), *size, chunks, more).await.map_err(again)?;
            }
            next = ancestor.parent.as_deref_mut();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_proto::{ChunkId, ConfigNo};

    fn chunk(index: u32) -> ChunkInfo {
        let (chunk, config) = (ChunkId(index.into()), ConfigNo::FIRST);
        ChunkInfo { index, chunk, config, replicas: vec![], pack: None, retired: vec![], quorum: None }
    }

    #[tokio::test]
    async fn each_chunk_is_fetched_once_wherever_the_halves_meet() {
        for step in [1, 3, 50] {
            let all: Vec<_> = (0..100).step_by(step).map(chunk).collect();
            let page = async |after: Option<u32>| {
                let mut rest = all.iter().filter(|chunk| Some(chunk.index) > after).cloned();
                Ok(ChunkPage { chunks: rest.by_ref().take(7).collect(), more: rest.next().is_some() })
            };
            for (known, positions) in (0..3).flat_map(|known| (0..250).map(move |positions| (known, positions))) {
                let mut chunks = all[..known].to_vec();
                fetch_rest(&mut chunks, positions, &page).await.unwrap();
                assert_eq!(chunks, all, "{known} known of {positions}");
            }
        }
    }

    #[tokio::test]
    async fn pages_that_make_no_progress_are_refused() {
        for chunks in [vec![], vec![chunk(5)], vec![chunk(90), chunk(1)]] {
            let page = async |_| Ok(ChunkPage { chunks: chunks.clone(), more: true });
            assert!(fetch_rest(&mut vec![chunk(5)], 100, page).await.is_err());
        }
    }
}
