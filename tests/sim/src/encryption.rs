//! Encrypted volumes. The state machine decides which keys a gateway gets; providers and wrapping are not simulated.
//!
//! The seed decides apart from everything else, so a run is the same with and without encryption.

use crate::world::World;
use levee_buffer::Bytes;
use levee_core::reached;
use levee_core::xts::{expand, unit};
use levee_meta_state::{ChangeKey, KeyChange, ProviderKey, Rewrapped, State, VolumeKey};
use levee_proto::VolumeId;
use levee_proto::api::{DEFAULT_PROJECT, DataKey, OpenedVolume, VolumeOptions};
use levee_testing::TestRng;

/// Stands for fingerprints and wrapped keys.
const OPAQUE: &str = "simulated";

/// Gives the default project a key.
pub fn create_key(state: &mut State) {
    let key = ProviderKey { fingerprint: OPAQUE.into(), provider: OPAQUE.into(), wrapped: OPAQUE.into() };
    let create = ChangeKey { project: DEFAULT_PROJECT.into(), change: KeyChange::Create(key) };
    state.apply(&create).expect("a new cluster has no key");
}

/// For the volume of the next guest: one in three is encrypted.
pub fn options(world: &World) -> VolumeOptions {
    let mut rng = TestRng::new(world.setup().seed ^ (0xae5 + world.guests().len() as u64).rotate_left(40));
    VolumeOptions { encrypt: rng.one_in(3), ..VolumeOptions::default() }
}

fn key_of(volume: VolumeId) -> DataKey {
    let mut rng = TestRng::new(volume.0);
    let mut half = || std::array::from_fn(|_| rng.next_u64() as u8);
    DataKey { data: half(), tweak: half() }
}

/// What the leader does after it has committed an open.
pub fn add_keys(world: &World, opened: &mut OpenedVolume) {
    let Some(encryption) = &mut opened.encryption else { return };
    let needed = world.meta().state().keys_of_gateway(opened.id, opened.epoch).unwrap_or_default();
    for one in needed {
        if one.key == VolumeKey::Pending {
            let keys = vec![Rewrapped { volume: one.volume, before: None, wrapped: OPAQUE.into() }];
            let wrap = ChangeKey { project: one.project, change: KeyChange::Wrap { by: OPAQUE.into(), keys } };
            if let Err(problem) = world.meta().apply(&wrap) {
                world.fail("meta", &format!("a data key is refused: {}", problem.detail));
            }
        }
        reached!("gateway got a key");
        encryption.keys.push(key_of(one.volume));
    }
}

/// The content of a block as a replica has returned it. Plaintext in an encrypted volume turns into noise.
pub fn decrypt(world: &World, volume: VolumeId, index: u32, block: u32, stored: Bytes) -> Option<Bytes> {
    if world.meta().state().volume(volume)?.key.is_none() {
        return Some(stored);
    }
    let mut data = stored.to_vec();
    expand(&key_of(volume)).decrypt(unit(index, block), &mut data);
    Some(data.into())
}
