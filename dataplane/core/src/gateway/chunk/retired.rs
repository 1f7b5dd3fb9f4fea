//! The replicas that the meta servers keep until their replacements are complete.

use super::Chunk;
use super::leaving::Leaving;
use super::progress::Retired;
use levee_proto::api::ChunkInfo;

impl Chunk {
    pub fn retired(&self) -> Option<Retired> {
        self.retired.borrow().as_deref().cloned()
    }

    /// `is_own`: a request of this gateway has retired them.
    pub fn note_retired(&self, info: &ChunkInfo, is_own: bool) {
        if info.chunk != self.id {
            return;
        }
        let before = self.retired.take();
        let is_checked = is_own && before.as_ref().is_none_or(|before| before.is_checked);
        // The responses about a chunk and about its pack can overtake each other, so only a release removes any.
        let mut replicas = before.map_or(Vec::new(), |before| before.replicas);
        replicas.retain(|known| !info.retired.contains(known));
        replicas.extend(&info.retired);
        if !replicas.is_empty() {
            self.retired.replace(Some(Box::new(Retired { replicas, is_checked, exhausted: None })));
            self.note_change();
        }
    }

    pub fn update_retired(&self, change: impl FnOnce(&mut Retired)) {
        let Some(mut retired) = self.retired.take() else { return };
        change(&mut retired);
        self.retired.replace(Some(retired).filter(|retired| !retired.replicas.is_empty()));
        self.note_change();
    }

    /// Whether it is served, and all members and fragments are complete, apart from dead ones.
    pub fn is_refilled(&self, leaving: &Leaving) -> bool {
        self.is_served()
            && self.state.borrow().present().all(|(_, m)| m.is_good() || leaving.is_dead(&m.place))
            && self.pack.iter().flat_map(|pack| pack.away()).all(|fragment| leaving.is_dead(&fragment.place()))
    }
}
