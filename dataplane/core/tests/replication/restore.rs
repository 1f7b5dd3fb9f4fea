//! Volumes that begin with a backup, and are used while that is restored.

use crate::cases::{N1, assert_heals, content, get, pass, put, put_later, told};
use crate::snapshots::{scenario, until};
use crate::world::{BACKUP_SIZE, TestGateway, World};
use levee_core::ports::Runtime;
use levee_proto::api::DiskState;
use levee_proto::{BLOCK_SIZE, Version, View, VolumeId};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

const BLOCK: u64 = BLOCK_SIZE as u64;
/// The first block that the backup does not have.
const END: u64 = BACKUP_SIZE / BLOCK;

/// The backup, its gateway, and a volume that begins with it.
fn begin(world: &World) -> (VolumeId, TestGateway, VolumeId) {
    let backup = world.restore_backup();
    let (gateway, _) = world.attach_volume(backup);
    (backup, gateway, world.clone_volume(backup, &View::default()))
}

/// All of the backup is there, on enough copies.
async fn restored(world: &World, backup: VolumeId) {
    until(world, "restoring", || world.versions(backup).sealed == Version::FIRST).await;
}

#[test]
fn a_volume_is_used_while_its_backup_is_restored() {
    scenario(|world| async move {
        world.backup().stamps = (1..=8).chain([256, 5000, END - 1]).map(|block| (block, 1)).collect();
        let (backup, of_backup, id) = begin(&world);
        let (gateway, _) = world.attach_volume(id);
        assert_eq!([get(&world, &gateway, 1).await, get(&world, &gateway, END - 1).await], [1, 1]);
        put(&world, &gateway, 2, 2).await;
        gateway.discard(3 * BLOCK, BLOCK).await.unwrap();
        gateway.discard(256 * BLOCK, BLOCK).await.unwrap();
        // A part of a block keeps the rest of it.
        gateway.write(4 * BLOCK + 512, vec![7; 512].into()).await.unwrap();
        put(&world, &gateway, END, 3).await;
        restored(&world, backup).await;
        // What guests have read was copied soon, and nothing was fetched for a third time.
        let read = world.backup().read;
        let all = world.backup().stamps.len() as u64;
        assert!(read <= 2 * all, "{read} blocks were read, of {all}");
        world.backup().problem = Some("it is gone".into());
        // Its copies are read from now on.
        of_backup.stop("there is nothing left to do");
        for _ in 0..2 {
            let all = gateway.read(0, 10 * BLOCK_SIZE).await.unwrap().concat();
            let (old, part) = (content(1), &all[4 * BLOCK_SIZE..5 * BLOCK_SIZE]);
            assert_eq!([&part[..512], &part[1024..]], [&old[..512], &old[1024..]]);
            assert!(part[512..1024].iter().all(|byte| *byte == 7));
            for (block, stamp) in [(0, 0), (1, 1), (2, 2), (3, 0), (5, 1), (8, 1), (9, 0), (256, 0), (5000, 1)] {
                assert_eq!(get(&world, &gateway, block).await, stamp, "{block}");
            }
            assert_eq!([get(&world, &gateway, END - 1).await, get(&world, &gateway, END).await], [1, 3]);
        }
        assert_heals(&world, &gateway).await;
    });
}

#[test]
fn what_is_not_there_yet_is_waited_for_as_long_as_its_repository_is_away() {
    scenario(|world| async move {
        world.backup().stamps = BTreeMap::from([(1, 1)]);
        world.backup().problem = Some("the bucket is closed".into());
        let (_, of_backup, id) = begin(&world);
        let (gateway, _) = world.attach_volume(id);
        put(&world, &gateway, 2, 2).await;
        assert_eq!(get(&world, &gateway, 2).await, 2);
        let (w, read, seen) = (world.clone(), gateway.clone(), Rc::new(Cell::new(None)));
        let flag = seen.clone();
        world.rt().spawn(async move { flag.set(Some(get(&w, &read, 1).await)) });
        pass(&world, 30_000).await;
        assert_eq!(seen.get(), None);
        assert!(crate::usage::data_blocks(&gateway).await.contains(&1), "what only the backup has is no hole");
        assert_eq!(of_backup.report().backup_problem.as_deref(), Some("the bucket is closed"));
        world.backup().problem = None;
        until(&world, "the read", || seen.get() == Some(1)).await;
        assert_eq!(of_backup.report().backup_problem, None);
        [gateway, of_backup].iter().for_each(|g| g.stop("the test ends"));
    });
}

/// What is copied from the backup waits for the copies that are made anew, and both are held back for guests.
#[test]
fn a_restore_leaves_room_for_making_lost_copies_anew() {
    told(5, 5, 2, |world| async move {
        world.backup().stamps = (0..END).map(|block| (block, 1)).collect();
        let (backup, of_backup, id) = begin(&world);
        let (gateway, _) = world.attach_volume(id);
        until(&world, "the first chunk", || world.chunks_of(backup) > 0).await;
        let at = world.members_of(backup, 0);
        at[1..].iter().for_each(|node| world.kill(*node));
        world.set_disk(at[1], DiskState::Dead);
        of_backup.evacuate(world.set_disk(at[2], DiskState::Dead));
        let (w, reader) = (world.clone(), gateway.clone());
        world.rt().spawn(async move {
            while reader.read(BLOCK, BLOCK_SIZE).await.is_ok() {
                pass(&w, 100).await;
            }
        });
        restored(&world, backup).await;
        [gateway, of_backup].iter().for_each(|g| g.stop("the test ends"));
    });
}

/// Gateways are killed, and nodes, while a guest writes and reads.
#[test]
fn whoever_goes_on_with_a_restore_tears_nothing() {
    for seed in 0..8 {
        told(seed, 3, 2, |world| async move {
            let mut model: BTreeMap<u64, u64> = (0..400).map(|i| (i * 17 % 3000 + i / 100 * 2300, 1)).collect();
            world.backup().stamps = model.clone();
            let blocks: Vec<u64> = model.keys().copied().collect();
            let backup = world.restore_backup();
            let id = world.clone_volume(backup, &View::default());
            let (gateway, _) = world.attach_volume(id);
            let mut lives = 0;
            while world.versions(backup).sealed < Version::FIRST {
                let (of_backup, number) = world.attach_volume(backup);
                lives += 1;
                for stamp in 0..world.below(40) {
                    let block = blocks[world.below(blocks.len() as u64) as usize] + world.below(2);
                    assert_eq!(get(&world, &gateway, block).await, model.get(&block).copied().unwrap_or(0));
                    put(&world, &gateway, block, lives * 100 + stamp).await;
                    model.insert(block, lives * 100 + stamp);
                }
                if world.below(3) == 0 {
                    world.kill(N1);
                    put_later(&world, &gateway, END + 1, content(9));
                    pass(&world, world.below(300)).await;
                    world.start(N1).await;
                }
                // Later lives have more time, so that there is an end.
                pass(&world, world.below(40 * lives)).await;
                world.cut_off(number);
                of_backup.stop("killed");
            }
            world.backup().problem = Some("it is gone".into());
            for (block, stamp) in model {
                assert_eq!(get(&world, &gateway, block).await, stamp, "seed {seed}, block {block}");
            }
            assert_heals(&world, &gateway).await;
        });
    }
}
