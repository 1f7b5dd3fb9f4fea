//! Encrypted volumes. The random sequences of `versions.rs` run on them, too.

use crate::cases::{N1, assert_heals, content, get, pass, put};
use crate::snapshots::{scenario, snapshot_of, until};
use crate::world::VOLUME;
use levee_core::gateway::Options;
use levee_core::xts::{expand, unit};
use levee_proto::api::DataKey;
use levee_proto::{BLOCK_SIZE, Version, View};

/// Vectors 10 and 14 of IEEE 1619, continued over two blocks. The checksums are those of OpenSSL's output.
#[test]
fn the_cipher_is_that_of_the_standard() {
    let key = |halves: [u128; 2]| halves.map(u128::to_be_bytes).concat().try_into().unwrap();
    let xts = expand(&DataKey {
        data: key([0x27182818284590452353602874713526, 0x62497757247093699959574966967627]),
        tweak: key([0x31415926535897932384626433832795, 0x02884197169399375105820974944592]),
    });
    let plain: Vec<u8> = (0..=255).cycle().take(2 * BLOCK_SIZE).collect();
    for (first, start, crc) in [
        (unit(0, 0xff), 0x1c3b3a102f770386e4836c99e370cf9b_u128, 0x48b72254),
        (unit(0x3ff_ffff, 0x3fff), 0x64497e5a831e4a932c09be3e5393376d, 0x40159437),
    ] {
        let mut data = plain.clone();
        xts.encrypt(first, &mut data);
        assert_eq!((&data[..16], crc32c::crc32c(&data)), (&start.to_be_bytes()[..], crc));
        xts.decrypt(first, &mut data);
        assert!(data == plain);
    }
}

#[test]
fn a_backup_is_read_while_it_is_restored() {
    scenario(|world| async move {
        world.encrypt_from(VOLUME);
        world.remember(1 << 20);
        world.backup().stamps = [(1, 1), (2, 2), (300, 3)].into();
        let backup = world.restore_backup();
        world.attach_volume(backup);
        for _ in 0..2 {
            let (clone, _) = world.attach_volume(world.clone_volume(backup, &View::default()));
            for (block, stamp) in [(300, 3), (0, 0), (1, 1), (2, 2)] {
                assert_eq!(get(&world, &clone, block).await, stamp);
            }
            until(&world, "restoring", || world.versions(backup).sealed == Version::FIRST).await;
        }
        assert_eq!(world.find(N1, &content(3)), None);
    });
}

#[test]
fn a_gateway_without_keys_repairs_and_does_nothing_else() {
    scenario(|world| async move {
        world.encrypt_from(VOLUME);
        let (base, _) = world.attach();
        put(&world, &base, 1, 1).await;
        let id = world.clone_volume(VOLUME, &snapshot_of(&world, VOLUME, &base).await);
        let (first, _) = world.attach_volume(id);
        put(&world, &first, 2, 2).await;
        world.kill(N1);
        put(&world, &first, 2, 3).await;
        first.stop("it is detached");
        world.start(N1).await;

        let mut opened = world.opened(id);
        opened.encryption.as_mut().unwrap().keys.clear();
        let (locked, _) = world.attach_with(opened, Options::default());
        assert!(locked.read(0, BLOCK_SIZE).await.is_err() && locked.write(0, content(4).into()).await.is_err());
        locked.set_versions(world.flatten(id)).unwrap();
        pass(&world, 3000).await;
        assert!(world.versions(id).flatten);
        assert_heals(&world, &locked).await;

        let (last, _) = world.attach_volume(id);
        until(&world, "flattening", || !world.versions(id).flatten).await;
        assert_eq!([get(&world, &last, 1).await, get(&world, &last, 2).await], [1, 3]);
    });
}
