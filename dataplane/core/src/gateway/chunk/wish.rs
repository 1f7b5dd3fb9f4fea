//! Which members should leave a chunk, and how many should join it.
//!
//! A member that is behind on a full disk is *stuck*: it cannot be attested, so it has to leave with the next change
//! that removes anyone. A newcomer is added and filled first, so that such a change never leaves a single copy.
//!
//! While none of the members that would stay can read an entry, moves off disks that are in service are put off: the
//! old copy may become readable again. A newcomer leaves if it never got the entry, and otherwise stays beside it.

use super::leaving::Leaving;
use super::slots::Slots;
use super::state::State;
use super::surplus::{Topology, is_of_no_use, may_be_needed, newest, spare};
use levee_proto::DiskId;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Wish {
    pub go: Slots,
    pub add: u8,
    /// The change is possible only if all of these are up to date.
    pub attest: Slots,
}

/// `full`: disks that refuse data for lack of space.
pub(super) fn wish(
    state: &State,
    copies: usize,
    leaving: &Leaving,
    full: &[DiskId],
    topology: Option<&Topology<'_>>,
) -> Option<Wish> {
    let replacing = |go: Slots| {
        let attest = state.present().map(|(slot, _)| slot).filter(|slot| !go.contains(*slot)).collect::<Slots>();
        Wish { go, add: copies.saturating_sub(attest.len()) as u8, attest }
    };
    let present = state.present().count();
    let dead = state.members_with(|m| leaving.is_dead(&m.place));
    let puts_off = state.lacks_an_entry(leaving) && !crate::mutant!("a move gives a block up");
    let moving =
        state.members_with(|m| if puts_off { !leaving.is_in_service(&m.place) } else { leaving.contains(&m.place) });
    // Two members stay on one node if a move between its disks is cancelled, and another member dies.
    if moving.is_empty() && present == copies && !state.shares_a_node() {
        return None;
    }
    let stuck = state.members_with(|m| !m.is_good() && full.contains(&m.place.disk) && !leaving.is_dead(&m.place));
    if !dead.is_empty() && stuck.is_empty() {
        return Some(replacing(dead));
    }
    let unfit: Slots = dead.iter().chain(stuck.iter()).collect();
    if present <= copies {
        if !stuck.is_empty() {
            crate::reached!("newcomer wanted beside a stuck member");
            if crate::mutant!("a stuck copy leaves before its successor is filled") {
                return Some(replacing(unfit));
            }
        }
        return Some(Wish { go: Slots::NONE, add: 1, ..replacing(unfit) });
    }
    let newest = newest(state)?;
    if puts_off && is_of_no_use(state, newest, leaving, full) {
        return Some(replacing(Slots::NONE.with(newest)));
    }
    let is_put_off = moving.is_empty() && state.present().any(|(_, m)| leaving.contains(&m.place));
    if is_put_off && stuck.is_empty() {
        return None;
    }
    let surplus = moving.iter().next().or_else(|| spare(state, stuck, topology))?;
    if topology.is_some() && dead.is_empty() && may_be_needed(state, surplus) {
        return None;
    }
    // A move waits for a newcomer that is stuck itself: its replacement might be put on the same disk.
    if stuck.is_empty() || (dead.is_empty() && stuck.contains(newest)) {
        return Some(replacing(Slots::NONE.with(surplus)));
    }
    let with_surplus = dead.is_empty().then(|| unfit.with(surplus));
    with_surplus.into_iter().chain([unfit]).map(replacing).find(|wish| state.nodes_of(wish.attest) >= copies.min(2))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gateway::chunk::Chunk;
    use crate::gateway::chunk::missing::Sync;
    use crate::gateway::chunk::slots::Slot;
    use levee_proto::api::{ChunkInfo, DiskState, ReplicaPlace};
    use levee_proto::{ChunkId, ConfigNo, NodeId, ReplicaId, Version};
    use std::rc::Rc;

    fn chunk_of(members: usize) -> Rc<Chunk> {
        let replicas = (0..members as u32).map(place).collect();
        let info = ChunkInfo {
            index: 0,
            chunk: ChunkId(1),
            config: ConfigNo::FIRST,
            replicas,
            pack: None,
            retired: Vec::new(),
            quorum: None,
        };
        Chunk::new(&info, levee_proto::api::WriteQuorum::Any(2), true, Rc::default(), Rc::default())
    }

    fn place(n: u32) -> ReplicaPlace {
        ReplicaPlace { replica: ReplicaId(n.into()), node: NodeId(n), disk: DiskId(n) }
    }

    /// A letter for each member, oldest first: good, moving, stuck, moving and stuck (`x`), or dead.
    /// Returns the letters of those that go, how many join, and the letters of those that are attested.
    fn wish_for(copies: usize, letters: &str) -> Option<(String, u8, String)> {
        let chunk = chunk_of(letters.len());
        let mut state = chunk.state_mut();
        let all = |of: &'static str| (0..).zip(letters.chars()).filter(move |(_, c)| of.contains(*c)).map(|(n, _)| n);
        for n in all("gm") {
            let member = &mut state[Slot::new(n as usize)];
            (member.live, member.sync) = (true, Sync::Current);
        }
        let mut leaving = Leaving::default();
        leaving.set_replicas(all("mx").map(|n| place(n).replica).collect());
        leaving.set_disks(all("d").map(|n| (DiskId(n), DiskState::Dead)).collect());
        let wish = wish(&state, copies, &leaving, &all("sx").map(DiskId).collect::<Vec<_>>(), None)?;
        let spell = |slots: Slots| slots.iter().map(|slot| letters.as_bytes()[slot.index()] as char).collect();
        Some((spell(wish.go), wish.add, spell(wish.attest)))
    }

    #[test]
    fn stuck_members_leave_after_a_newcomer_is_filled_and_only_if_two_others_stay() {
        let cases = [
            (3, "gsg", None),
            (3, "gsd", Some(("", 1, "g"))),
            (3, "gsdg", Some(("sd", 1, "gg"))),
            (3, "gsds", None),
            (3, "xsg", Some(("", 1, "g"))),
            (3, "xsgg", Some(("xs", 1, "gg"))),
            (3, "msgg", Some(("ms", 1, "gg"))),
            (3, "mssg", Some(("ss", 1, "mg"))),
            (3, "mggs", Some(("m", 0, "ggs"))),
            (3, "ggds", Some(("ds", 1, "gg"))),
            (3, "xssg", None),
            (2, "xg", Some(("", 1, "g"))),
            (2, "xgg", Some(("x", 0, "gg"))),
        ];
        for (copies, letters, expected) in cases {
            let expected = expected.map(|(go, add, attest)| (go.to_string(), add, attest.to_string()));
            assert_eq!(wish_for(copies, letters), expected, "{letters}");
        }
    }

    #[test]
    fn two_members_on_one_node_get_a_newcomer_and_then_one_of_them_leaves() {
        let [grown, shrunk] = [3, 4].map(|members| {
            let chunk = chunk_of(members);
            let mut state = chunk.state_mut();
            state.members.iter_mut().for_each(|m| (m.live, m.sync) = (true, Sync::Current));
            state[Slot::new(2)].place.node = NodeId(1);
            wish(&state, 3, &Leaving::default(), &[], None).map(|wish| (wish.go, wish.add))
        });
        assert_eq!((grown, shrunk), (Some((Slots::NONE, 1)), Some((Slots::NONE.with(Slot::new(2)), 0))));
    }

    #[test]
    fn a_newcomer_that_may_have_an_unreadable_block_stays_beside_the_old_copy() {
        // An only copy is moving. The blocks that it cannot read; those that the newcomer misses, and cannot read.
        let leaver = |old_bad: &[u32], new_missed: &[u32], new_bad: &[u32]| {
            let (chunk, mut leaving) = (chunk_of(2), Leaving::default());
            let (mut state, old, new) = (chunk.state_mut(), Slot::new(0), Slot::new(1));
            state.members.iter_mut().for_each(|m| (m.live, m.sync) = (true, Sync::Current));
            old_bad.iter().for_each(|block| state[old].bad.insert(*block, Version::FIRST));
            new_missed.iter().for_each(|block| state[new].miss(*block..block + 1, Version::FIRST));
            new_bad.iter().for_each(|block| state[new].bad.insert(*block, Version::FIRST));
            leaving.set_replicas([place(0).replica].into());
            wish(&state, 1, &leaving, &[], None).and_then(|wish| wish.go.iter().next()).map(|slot| slot.index())
        };
        assert_eq!(leaver(&[], &[], &[]), Some(0));
        assert_eq!(leaver(&[1], &[], &[]), Some(0), "the newcomer can read it");
        assert_eq!(leaver(&[1], &[1], &[]), Some(1));
        assert_eq!(leaver(&[1, 2], &[1], &[]), None, "only the newcomer can read block 2");
        assert_eq!(leaver(&[1], &[], &[1]), None, "either may have the data");
        assert_eq!(leaver(&[1], &[1], &[1]), None, "the same, if the newcomer failed first and was to be repaired");
        assert_eq!(leaver(&[], &[], &[1]), None, "the old copy has become readable");
    }

    #[test]
    fn a_newcomer_refuses_a_loss_whatever_else_is_unreadable() {
        let (chunk, leaving) = (chunk_of(3), Leaving::default());
        let [first, second, new] = [0, 1, 2].map(Slot::new);
        chunk.state_mut().members.iter_mut().for_each(|m| (m.live, m.sync) = (true, Sync::Current));
        [first, second].into_iter().for_each(|slot| chunk.state_mut()[slot].bad.insert(1, Version::FIRST));
        chunk.state_mut()[new].miss(1..2, Version::FIRST);
        for slot in [second, first, new] {
            chunk.state_mut()[slot].miss_bad(2, Version::FIRST);
            assert!(chunk.can_do_without(new, 2, &leaving, &[]), "{slot:?}");
        }
    }
}
