//! Random commands about packs, for [`crate::random`].

use crate::packs::*;
use crate::random::{alive, volume_name};
use levee_meta_state::{Command, OnVolume, PackUnused, PackVolume, Placing, SetTypeCold, State, Volume};
use levee_proto::api::*;
use levee_proto::*;
use proptest::prelude::*;

fn code() -> impl Strategy<Value = PackCode> {
    (2..5u8, 1..3u8).prop_map(|(data, parity)| PackCode { data, parity })
}

/// Epochs and numbers count back from the newest, and indexes are positions, until the command is aimed.
pub fn command() -> impl Strategy<Value = Command> {
    let policy = || proptest::option::of(code().prop_map(|code| ColdPolicy { code, single_parity: true, ..POLICY }));
    let step = (0..12u8, 0..4u32, code(), 0..4u64, 0..6u8).prop_map(|(kind, index, code, number, fragment)| {
        let (pack, config) = (ChunkId(0), ConfigNo(0));
        match kind {
            0..3 => PackStep::Begin { index, chunk: pack, code, class: None },
            3..6 => PackStep::Commit { index, pack, config, number, data_blocks: 9, fragment_blocks: 5 },
            6..8 => PackStep::BeginMove { index, pack, fragment, class: None },
            n @ 8..10 => PackStep::CommitMove { index, replica: ReplicaId(0), keeps_old: n == 8 },
            10 => PackStep::Abort,
            _ if fragment == 0 => PackStep::FailPass { number, problem: "no room".into() },
            _ => PackStep::EndPass { number },
        }
    });
    prop_oneof![
        20 => (volume_name(), 0..4u32, step, alive()).prop_map(|(name, back, step, alive)| {
            let request = ChangePack { epoch: Epoch(back), step };
            Placing::new(name, request, alive).into()
        }),
        1 => (volume_name(), policy())
            .prop_map(|(name, policy)| OnVolume { name, request: SetColdPolicy { policy } }.into()),
        1 => (0..2u8, policy()).prop_map(|(n, policy)| SetTypeCold { name: format!("t{n}"), policy }.into()),
        1 => volume_name().prop_map(|name| PackVolume { name }.into()),
        1 => (1..6u64).prop_map(|id| PackUnused { volume: VolumeId(id) }.into()),
    ]
}

/// Three open volumes on seven nodes, each with a pack, a plain chunk and a reservation.
pub fn start() -> State {
    let mut state = cluster_in(&[None; 7]);
    for name in ["v0", "v1", "v2"] {
        add_cold_volume(&mut state, name);
        pack(&mut state, name, 0);
        begin(&mut state, name, 1);
    }
    state
}

pub fn aim(mut command: Placing<ChangePack>, state: &State) -> Command {
    if let Some(volume) = state.volume_ids().filter_map(|id| state.volume(id)).find(|v| v.name == command.name) {
        let ChangePack { epoch: back, step } = command.request;
        let epoch = Epoch(volume.epoch.0.saturating_sub(back.0 / 3));
        command.request = ChangePack { epoch, step: aim_step(step.clone(), volume).unwrap_or(step) };
    }
    command.into()
}

fn aim_step(mut step: PackStep, volume: &Volume) -> Option<PackStep> {
    let nth = |position: u32| volume.chunks.iter().cycle().nth(position as usize);
    let reserved = volume.cold.as_ref().and_then(|cold| cold.reserved.as_ref());
    let newest = |back: u64| volume.history().number.saturating_sub(back / 3);
    match &mut step {
        PackStep::Begin { index, chunk, .. } => (*index, *chunk) = nth(*index).map(|(i, found)| (*i, found.id))?,
        PackStep::BeginMove { index, pack, .. } => {
            (*index, *pack) = nth(*index).and_then(|(i, found)| Some((*i, found.pack.as_ref()?.id)))?;
        }
        PackStep::Commit { index, pack, config, number, .. } => {
            (*index, *pack, *number) = (reserved?.index, reserved?.pack.id, newest(*number));
            *config = volume.chunks.get(index)?.config;
        }
        PackStep::CommitMove { index, replica, .. } => {
            (*index, *replica) = (reserved?.index, reserved?.pack.fragments[0].replica);
        }
        PackStep::EndPass { number } | PackStep::FailPass { number, .. } => *number = newest(*number),
        PackStep::Abort => {}
    }
    Some(step)
}
