//! Three initiators write, abort, reset, log in again and preempt each other, while the medium and the meta servers
//! respond in any order. After an initiator was told that a write cannot land any more, no command for its blocks may
//! start before it has.

use super::cluster::{INITIATORS, SECRET, Volume, target};
use super::initiator::{GOOD, Initiator, blocks_cdb};
use super::{Rng, run, settle};
use crate::limits::SET_ASIDE_AFTER;
use crate::server::Units;
use levee_export::Kind;
use levee_probe::set_mutant;
use std::collections::BTreeSet;
use std::rc::Rc;

const MUTANTS: &[&str] = &[
    "a change of reservations does not wait for writes",
    "a command continues without its lock",
    "a login does not wait for the old session",
    "a reset does not wait for other sessions",
    "an abort does not wait for its command",
    "an aborted command starts",
    "an older session of a name goes on writing",
    "commands pass a write that is set aside",
    "compare and write is not exclusive",
    "reservations change before earlier targets are fenced",
];
/// The sector that COMPARE AND WRITE counts in. Other writes go to sector 0.
const COUNTER: u8 = 1;
const REGISTRANTS_WRITE: u8 = 5;

/// What the response to a request promises.
enum Promise {
    /// These writes land no more: after any response, or only after a good one.
    Always(Vec<u32>),
    IfGood(Vec<u32>),
    /// The counter has had this value, and nobody else increments it from there.
    Counted(u8),
}

struct Host {
    initiator: Initiator,
    is_logged_in: bool,
    /// The tag and the stamp of each write of this session, and the stamps of earlier sessions.
    writes: Vec<(u32, u32)>,
    earlier: Vec<u32>,
    promises: Vec<(u32, Promise)>,
}

struct World {
    rng: Rng,
    units: Rc<Units>,
    volume: Rc<Volume>,
    hosts: Vec<Host>,
    /// Connections that were given up, but look alive.
    abandoned: Vec<Initiator>,
    stamps: u32,
    forbidden: BTreeSet<u32>,
    /// The stamps of the writes that have reached the medium.
    submitted: BTreeSet<u32>,
    counted: BTreeSet<u8>,
}

impl World {
    async fn new(seed: u64) -> World {
        let ((units, volume), mut hosts) = (target(), Vec::new());
        volume.is_fencing.set(true);
        for name in INITIATORS {
            let initiator = Initiator::log_in(&units, name, 0).await;
            hosts.push(Host { initiator, is_logged_in: true, writes: vec![], earlier: vec![], promises: vec![] });
        }
        volume.is_manual.set(true);
        let (abandoned, forbidden, submitted, counted) = Default::default();
        World { rng: Rng(seed), units, volume, hosts, abandoned, stamps: 0, forbidden, submitted, counted }
    }

    fn stamps_of(&self, host: usize) -> Vec<u32> {
        self.hosts[host].writes.iter().map(|(_, stamp)| *stamp).collect()
    }

    async fn act(&mut self, index: usize) {
        let (key, victim) = (index as u64 + 1, (index + 1 + self.rng.below(2)) % 3);
        let (own, of_victim) = (self.stamps_of(index), self.stamps_of(victim));
        let (all, choice) = ((0..3).flat_map(|host| self.stamps_of(host)).collect(), self.rng.below(24));
        let Host { initiator, writes, earlier, promises, .. } = &mut self.hosts[index];
        let promise = match choice {
            0..10 => {
                self.stamps += 1;
                let tag = initiator.command(&blocks_cdb(0x2a, 0, 1), &self.stamps.to_le_bytes().repeat(128), 0).await;
                writes.push((tag, self.stamps));
                // Only a session that is known by its name has earlier writes that may still land.
                (tag, Promise::IfGood(earlier.clone()))
            }
            10..14 => {
                let count = self.volume.bytes.borrow()[512 * usize::from(COUNTER)];
                let data = [[count; 512], [count + 1; 512]].concat();
                (
                    initiator.command(&[0x89, 0, 0, 0, 0, 0, 0, 0, 0, COUNTER, 0, 0, 0, 1], &data, 0).await,
                    Promise::Counted(count),
                )
            }
            14..16 => {
                let Some((tag, stamp)) = writes.last().copied() else { return };
                (initiator.manage(1, tag, 0).await, Promise::Always(vec![stamp]))
            }
            16 => (initiator.manage(2, 0, 0).await, Promise::Always(own)),
            17 => (initiator.manage(5, 0, 0).await, Promise::Always(all)),
            18..20 => (initiator.reserve_out(6, 0, 0, key).await, Promise::IfGood(vec![])),
            20 => (initiator.reserve_out(1, REGISTRANTS_WRITE, key, 0).await, Promise::IfGood(vec![])),
            21..23 => {
                (initiator.reserve_out(5, REGISTRANTS_WRITE, key, victim as u64 + 1).await, Promise::IfGood(of_victim))
            }
            _ => return self.log_in_again(index).await,
        };
        promises.push(promise);
    }

    async fn log_in_again(&mut self, index: usize) {
        let (own, is_by_name) = (self.stamps_of(index), index == 2);
        let mut initiator = Initiator::connect(&self.units);
        let isid = if is_by_name { self.abandoned.len() as u8 + 1 } else { 0 };
        let tag = initiator.begin_login(INITIATORS[index], isid, SECRET, "").await;
        let host = &mut self.hosts[index];
        self.abandoned.push(std::mem::replace(&mut host.initiator, initiator));
        host.earlier.extend(&own);
        (host.is_logged_in, host.writes) = (false, Vec::new());
        host.promises = vec![(tag, Promise::Always(if is_by_name { Vec::new() } else { own }))];
    }

    fn respond(&mut self) {
        let commands = self.volume.commands.borrow().len();
        if commands == 0 || self.rng.below(4) == 0 {
            return self.volume.commits.take().into_iter().for_each(|done| done.send(()).unwrap());
        }
        self.volume.end_command(self.rng.below(commands));
    }

    /// Checks the writes that have reached the medium since the last promises were collected.
    fn check_submitted(&mut self) -> Result<(), String> {
        let commands = self.volume.commands.borrow();
        let stamped = commands.iter().filter(|(command, _)| command.kind == Kind::Write && command.offset == 0);
        let mut late = None;
        for stamp in stamped.map(|(command, _)| u32::from_le_bytes(*command.data.first_chunk().unwrap())) {
            late = late.or(self.forbidden.get(&stamp).copied());
            if let Some(late) = late.filter(|_| !self.submitted.contains(&stamp)) {
                return Err(format!("write {stamp} has started although write {late} may still land"));
            }
            self.submitted.insert(stamp);
        }
        Ok(())
    }

    fn collect(&mut self) -> Result<(), String> {
        if self.volume.table.borrow().revision > 0 && !self.volume.is_flushed.get() {
            return Err("an earlier target may still write under the old reservations".into());
        }
        for host in &mut self.hosts {
            for (tag, promise) in std::mem::take(&mut host.promises) {
                let Some(status) = host.initiator.status(tag) else {
                    host.promises.push((tag, promise));
                    continue;
                };
                host.is_logged_in = true;
                match promise {
                    Promise::Always(stamps) => self.forbidden.extend(stamps),
                    Promise::IfGood(stamps) if status == GOOD => self.forbidden.extend(stamps),
                    Promise::Counted(count) if status == GOOD && !self.counted.insert(count) => {
                        return Err(format!("two commands have incremented the counter from {count}"));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

/// Returns how many writes were promised not to land.
fn simulate(seed: u64) -> Result<usize, String> {
    run(async {
        let mut world = World::new(seed).await;
        for _ in 0..150 {
            match world.rng.below(6) {
                index @ 0..3 if world.hosts[index].is_logged_in => world.act(index).await,
                _ if world.rng.below(4) == 0 => super::clock::jump(SET_ASIDE_AFTER * 2 / 3).await,
                _ => world.respond(),
            }
            settle().await;
            world.check_submitted()?;
            world.collect()?;
        }
        world.volume.end_all().await;
        Ok(world.forbidden.len())
    })
}

#[test]
fn no_write_lands_late() {
    let seeds = std::env::var("SEEDS").map_or(300, |seeds| seeds.parse().unwrap());
    let promised: usize =
        (0..seeds).map(|seed| simulate(seed).unwrap_or_else(|why| panic!("seed {seed}: {why}"))).sum();
    assert!(promised as u64 > 5 * seeds);
}

#[test]
fn every_mutant_is_found() {
    for mutant in MUTANTS {
        set_mutant(Some(mutant));
        let seed = (0..300).find(|seed| simulate(*seed).is_err()).expect(mutant);
        set_mutant(None);
        assert!(simulate(seed).is_ok(), "seed {seed} also fails without the mutant");
    }
}
