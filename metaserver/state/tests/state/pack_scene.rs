//! A cluster with packs whose state is restored from a backup.

use crate::common::*;
use crate::packs::*;
use crate::recovery::{World, recovered};
use levee_meta_state::State;
use levee_proto::api::*;
use levee_proto::*;
use std::collections::BTreeSet;

pub const V: VolumeId = VolumeId(1);

/// A backup of the state, and the state and disks that have continued from it. The volume has chunks at 0 and 1.
pub struct Scene {
    pub backup: State,
    pub lost: State,
    pub world: World,
    name: String,
}

impl Scene {
    pub fn new() -> Scene {
        Scene::of(cold_cluster(8), "v")
    }

    pub fn of(state: State, name: &str) -> Scene {
        let mut world = World { records_positions: true, ..World::default() };
        volume(&state, name).chunks.iter().for_each(|(index, chunk)| world.hold(V, &chunk.info(*index), 1));
        Scene { backup: state.clone(), lost: state, world, name: name.into() }
    }

    pub fn back_up(&mut self) {
        self.backup = self.lost.clone();
    }

    pub fn write(&mut self, index: u32) -> ChunkInfo {
        let epoch = volume(&self.lost, "v").epoch;
        let chunk = allocate(&mut self.lost, "v", epoch, &[index]).unwrap().remove(0);
        self.world.hold(V, &chunk, 1);
        chunk
    }

    /// The fragments are sealed on their disks.
    pub fn seal(&mut self, index: u32, pack: &PackInfo) {
        for one in &pack.fragments {
            let config = FragmentRole { code: pack.code, number: one.number }.config();
            let fragment = ChunkInfo {
                index,
                chunk: pack.id,
                config,
                replicas: vec![one.place()],
                pack: None,
                retired: Vec::new(),
                quorum: None,
            };
            self.world.hold(V, &fragment, 1);
        }
    }

    pub fn begin(&mut self, index: u32) -> PackInfo {
        let pack = begin(&mut self.lost, &self.name, index);
        self.seal(index, &pack);
        pack
    }

    /// Neither is the successor created, nor the old chunk deleted.
    pub fn commit(&mut self, index: u32) -> ChunkInfo {
        let pack = self.begin(index);
        commit(&mut self.lost, &self.name, index, &pack)
    }

    pub fn pack(&mut self, index: u32) -> ChunkInfo {
        let pack = self.begin(index);
        self.finish(index, &pack)
    }

    pub fn finish(&mut self, index: u32, pack: &PackInfo) -> ChunkInfo {
        let successor = commit(&mut self.lost, &self.name, index, pack);
        self.world.hold(V, &successor, 1);
        self.run_deletes();
        successor
    }

    pub fn begin_move(&mut self, index: u32, number: u8) -> Option<FragmentInfo> {
        let new = begin_move(&mut self.lost, "v", index, number).ok()?;
        self.seal(index, &reservation(&self.lost, "v").unwrap());
        Some(new)
    }

    pub fn erase(&mut self, replicas: &BTreeSet<ReplicaId>) {
        self.world.replicas.values_mut().for_each(|held| held.retain(|one| !replicas.contains(&one.replica)));
    }

    pub fn run_deletes(&mut self) {
        self.erase(&deletes(&self.lost));
        confirm_deletes(&mut self.lost);
    }

    /// The disks record that the volume has freed a chunk.
    pub fn mark_freeing(&mut self) {
        let views = [volume(&self.lost, "v").view(), View::of(HeldHistory::FREEING)];
        let history = HeldHistory::of_views(V, &views).unwrap();
        self.world.histories.extend(everyone(&self.lost).into_iter().map(|node| (node, vec![history.clone()])));
    }

    /// No recovery puts anything on a delete list.
    pub fn recovered(&self) -> State {
        let state = recovered(&self.backup, &self.world);
        assert!(!state.is_recovering() && deletes(&state).is_subset(&deletes(&self.backup)));
        reload(&state)
    }

    /// Whether the state has this chunk, apart from what the disks do not record.
    pub fn has(&self, state: &State, expected: &ChunkInfo) -> bool {
        let essence = |chunk: &ChunkInfo| {
            let pack = chunk.pack.as_ref().map(|pack| (pack.id, pack.code, pack.fragments.clone()));
            (chunk.chunk, replica_ids(chunk), pack)
        };
        essence(&chunk(state, &self.name, expected.index)) == essence(expected)
    }

    /// The volume is served with this chunk, also after repeated reports and another recovery.
    pub fn assert_returns(&self, expected: &ChunkInfo) -> State {
        let first = self.recovered();
        let mut repeated = first.clone();
        self.world.all_tell(&mut repeated);
        for (case, state) in [&first, &repeated, &recovered(&first, &self.world)].into_iter().enumerate() {
            assert!(self.has(state, expected), "{case}: {:?}", chunk(state, &self.name, expected.index));
            assert!(!state.is_blocked(V), "{case}: {:?}", state.recovery_info().held);
        }
        first
    }

    pub fn assert_blocked(&self) -> State {
        let mut state = self.recovered();
        assert!(open(&mut state, "v", 101).is_err_and(|problem| problem.detail.contains("blocked")));
        assert!(recovered(&state, &self.world).is_blocked(V), "a second recovery has unblocked it");
        state
    }
}
