//! What the sectors of a volume may hold: each is a linearizable register.
//!
//! Requests take from their beginning to their end, so those that overlap in time may take effect in either order; but
//! a gateway orders writes as they come, whatever they have to wait for, so that what a dead guest has left never lands
//! after what came later. What a gateway's end cut short took effect before the next one served the sector, or never
//! will.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// Bytes of a sector, the smallest thing that a guest writes.
pub const SECTOR: usize = 512;
/// Stamp of a sector that was never written, or zeroed.
pub const ZERO: u64 = 0;

/// A request that has begun: when, and through which gateway. Gateways are numbered from 1, in order of their epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Begun {
    pub at: u64,
    pub gateway: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Value {
    stamp: u64,
    begun: Begun,
    /// When it was acknowledged, or seen: it took effect before.
    settled: Option<u64>,
}

const NEVER: Value = Value { stamp: ZERO, begun: Begun { at: 0, gateway: 0 }, settled: Some(0) };

impl Value {
    /// Whether it certainly took effect, if ever, before that request did.
    fn is_before(&self, later: Begun) -> bool {
        self.settled.is_some_and(|at| at < later.at) || self.begun.gateway < later.gateway
    }

    /// Whether it came before that write in the order of one gateway.
    fn precedes(&self, write: Begun) -> bool {
        self.begun.gateway == write.gateway && self.begun.at < write.at
    }
}

/// How many values that are no longer possible are remembered of a sector, for reads that were under way then. One
/// write may end as many at once as gateways that were replaced have left undecided, and a read may wait for an
/// ancestor while thousands of writes are acknowledged.
const PAST: usize = 4096;

/// Adjacent sectors with the same history. Most sectors are only touched by large requests, and share a register.
#[derive(Clone)]
struct Register {
    /// The sector behind the last one.
    end: u64,
    /// What a read that begins now may return.
    possible: Vec<Value>,
    /// The stamps that were possible, and until when: newest last.
    past: VecDeque<(u64, u64)>,
}

impl Register {
    /// Takes values out; those of which `later` says so were overwritten by something that is concurrent to reads under
    /// way, which may still return them.
    fn retain(&mut self, clock: u64, keep: impl Fn(&Value) -> bool, later: impl Fn(&Value) -> bool) {
        self.possible.retain(|v| {
            let is_kept = keep(v);
            if !is_kept && later(v) {
                if self.past.len() == PAST {
                    self.past.pop_front();
                }
                self.past.push_back((v.stamp, clock));
            }
            is_kept
        });
    }
}

/// The content that is possible.
#[derive(Clone, Default)]
pub struct Registers {
    /// By first sector. They do not overlap.
    sectors: BTreeMap<u64, Register>,
    clock: u64,
}

impl Registers {
    /// What may be there now, as a beginning: of a volume that begins with it, or of a snapshot. Whatever is seen, or
    /// overwritten, settles it.
    pub fn frozen(&self) -> Registers {
        let begun = Begun { at: 0, gateway: 0 };
        let freeze = |r: &Register| Register {
            possible: r.possible.iter().map(|v| Value { begun, ..*v }).collect(),
            past: VecDeque::new(),
            end: r.end,
        };
        Registers { sectors: self.sectors.iter().map(|(s, r)| (*s, freeze(r))).collect(), clock: 1 }
    }

    /// Something that was begun before it was frozen, and may have been made before, or not.
    pub fn may_hold(&mut self, sectors: Range<u64>, stamp: u64) {
        let value = Value { stamp, begun: Begun { at: 0, gateway: 0 }, settled: None };
        self.covering(sectors).for_each(|(_, register)| register.possible.push(value));
    }

    /// Splits and creates registers so that some cover exactly these sectors, and returns those.
    fn covering(&mut self, sectors: Range<u64>) -> impl Iterator<Item = (&u64, &mut Register)> {
        // A reversed range is empty, but a map would reject it.
        let sectors = sectors.start..sectors.end.max(sectors.start);
        for at in [sectors.start, sectors.end] {
            if let Some((_, front)) = self.sectors.range_mut(..at).next_back().filter(|(_, r)| r.end > at) {
                let back = front.clone();
                front.end = at;
                self.sectors.insert(at, back);
            }
        }
        let (mut next, mut gaps) = (sectors.start, Vec::new());
        let present = self.sectors.range(sectors.clone()).map(|(first, register)| (*first, register.end));
        for (first, end) in present.chain([(sectors.end, sectors.end)]) {
            if next < first {
                gaps.push((next, Register { end: first, possible: vec![NEVER], past: VecDeque::new() }));
            }
            next = end;
        }
        self.sectors.extend(gaps);
        self.sectors.range_mut(sectors)
    }

    /// A request begins.
    pub fn begin(&mut self, gateway: u64) -> Begun {
        self.clock += 1;
        Begun { at: self.clock, gateway }
    }

    /// It is a write: from now on it may be seen.
    pub fn write(&mut self, sectors: Range<u64>, begun: Begun, stamp: u64) {
        for (_, register) in self.covering(sectors) {
            register.possible.push(Value { stamp, begun, settled: None });
        }
    }

    /// A write was acknowledged: nothing before it may be seen by who begins now.
    pub fn acknowledge(&mut self, sectors: Range<u64>, begun: Begun) -> Result<(), String> {
        self.clock += 1;
        let clock = self.clock;
        for (s, register) in self.covering(sectors) {
            register.retain(clock, |v| v.begun == begun || !(v.is_before(begun) || v.precedes(begun)), |_| true);
            let possible = &mut register.possible;
            let mine = possible.iter_mut().find(|v| v.begun == begun);
            let is_there = mine.map(|v| v.settled = Some(clock)).is_some();
            let later = possible.iter().any(|v| v.begun.at > begun.at || v.settled.is_some_and(|at| at > begun.at));
            if !is_there && !later {
                return Err(format!("sector {s}: {begun:?} was acknowledged, but {possible:x?} was seen"));
            }
        }
        Ok(())
    }

    /// A read returned `stamp`: of what was before it, that is what remains.
    pub fn saw(&mut self, sector: u64, begun: Begun, stamp: u64) -> Result<(), String> {
        self.clock += 1;
        let clock = self.clock;
        let Some((first, mut register)) = self.sectors.range_mut(..=sector).next_back().filter(|(_, r)| r.end > sector)
        else {
            return match stamp {
                ZERO => Ok(()),
                _ => Err(format!("sector {sector} holds {stamp:#x}, but was never written")),
            };
        };
        if matches!(register.possible[..], [only] if only.stamp == stamp && only.settled.is_some()) {
            return Ok(());
        }
        if register.end - first > 1 {
            (_, register) = self.covering(sector..sector + 1).next().expect("the sector is covered");
        }
        // Zeros are written more than once, so a read that returns them need not have seen a discard that is under way.
        let overwritten_meanwhile = register.past.iter().rev().take_while(|(_, until)| *until > begun.at);
        let may_be_past = overwritten_meanwhile.map(|(past, _)| *past).any(|past| past == stamp);
        let newest = register.possible.iter().filter(|v| v.stamp == stamp).map(|v| v.begun.at).max();
        let Some(newest) = newest else {
            if may_be_past {
                return Ok(());
            }
            let possible = &register.possible;
            return Err(format!(
                "sector {sector} holds {stamp:#x} for {begun:x?}, but only {possible:x?} may be there"
            ));
        };
        // With several writes of one content, it is not known which was seen.
        let oldest = register.possible.iter().filter(|v| v.stamp == stamp).map(|v| v.begun).min_by_key(|b| b.at);
        let is_over = |v: &Value| v.is_before(begun) || (!may_be_past && oldest.is_some_and(|seen| v.precedes(seen)));
        register.retain(clock, |v| v.stamp == stamp || !is_over(v), |v| v.begun.at < newest);
        let mut seen = register.possible.iter_mut().filter(|v| v.stamp == stamp);
        if let (Some(only), None, false) = (seen.next(), seen.next(), may_be_past) {
            only.settled.get_or_insert(clock);
        }
        Ok(())
    }

    /// Everything that was ever written.
    pub fn sectors(&self) -> Vec<u64> {
        self.sectors.iter().flat_map(|(first, register)| *first..register.end).collect()
    }
}

/// Fills sectors, from number `first` on, with `stamp`: each tells where it belongs.
pub fn fill(bytes: &mut [u8], first: u64, stamp: u64) {
    for (sector, number) in bytes.chunks_mut(SECTOR).zip(first..) {
        let mark = if stamp == ZERO { 0 } else { number };
        sector.as_chunks_mut().0.fill((u128::from(mark) << 64 | u128::from(stamp)).to_le_bytes());
    }
}

/// The stamp of a sector; the reason if it is torn, or belongs elsewhere.
pub fn stamp_of(sector: &[u8], number: u64) -> Result<u64, String> {
    let stamp = u64::from_le_bytes(sector[..8].try_into().expect("8 bytes"));
    let mark = u64::from_le_bytes(sector[8..16].try_into().expect("8 bytes"));
    if sector[16..] != sector[..sector.len() - 16] {
        return Err(format!("sector {number} is torn: it begins with {stamp:#x}"));
    }
    match mark == if stamp == ZERO { 0 } else { number } {
        true => Ok(stamp),
        false => Err(format!("sector {number} holds {stamp:#x} of sector {mark}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_acknowledged_write_hides_what_was_before() {
        let mut r = Registers::default();
        let a = r.begin(1);
        r.write(0..1, a, 7);
        let early = r.begin(1);
        r.saw(0, early, ZERO).unwrap();
        r.acknowledge(0..1, a).unwrap();
        let late = r.begin(1);
        assert!(r.saw(0, late, ZERO).is_err());
        r.saw(0, late, 7).unwrap();
    }

    #[test]
    fn concurrent_writes_take_effect_in_some_order_and_stay_there() {
        let mut r = Registers::default();
        let (a, b) = (r.begin(1), r.begin(1));
        r.write(0..1, a, 7);
        r.write(0..1, b, 8);
        for seen in [7, 8] {
            let read = r.begin(1);
            r.saw(0, read, seen).unwrap();
        }
        let read = r.begin(1);
        assert!(r.saw(0, read, 7).is_err(), "8 was after 7");
    }

    #[test]
    fn a_gateway_takes_writes_in_their_order() {
        for settle in [
            |r: &mut Registers, b| r.acknowledge(0..1, b),
            |r: &mut Registers, _| {
                let read = r.begin(1);
                r.saw(0, read, 8)
            },
        ] {
            let mut r = Registers::default();
            let (a, b) = (r.begin(1), r.begin(1));
            r.write(0..1, a, 7);
            r.write(0..1, b, 8);
            settle(&mut r, b).unwrap();
            let read = r.begin(1);
            assert!(r.clone().saw(0, read, 7).is_err(), "7 came before 8, and nobody waits for it");
            r.acknowledge(0..1, a).unwrap();
            r.saw(0, read, 8).unwrap();
        }
    }

    #[test]
    fn what_a_takeover_did_not_find_never_comes_back() {
        let mut r = Registers::default();
        let a = r.begin(1);
        r.write(0..1, a, 7);
        let read = r.begin(2);
        r.saw(0, read, ZERO).unwrap();
        let again = r.begin(2);
        assert!(r.saw(0, again, 7).is_err());
        assert!(r.acknowledge(0..1, a).is_err(), "nor is it acknowledged");
    }

    #[test]
    fn a_read_under_way_may_return_what_was_overwritten_meanwhile() {
        let mut r = Registers::default();
        let (read, a) = (r.begin(1), r.begin(1));
        r.write(0..1, a, 7);
        r.acknowledge(0..1, a).unwrap();
        r.saw(0, read, ZERO).unwrap();
        let late = r.begin(1);
        assert!(r.saw(0, late, ZERO).is_err());
    }

    #[test]
    fn a_read_of_overwritten_zeros_does_not_settle_a_later_discard() {
        let mut r = Registers::default();
        let (read, write) = (r.begin(1), r.begin(1));
        r.write(0..1, write, 7);
        r.acknowledge(0..1, write).unwrap();
        let discard = r.begin(1);
        r.write(0..1, discard, ZERO);
        r.saw(0, read, ZERO).unwrap();
        let mut snapshot = r.frozen();
        let of_snapshot = snapshot.begin(1);
        snapshot.saw(0, of_snapshot, 7).unwrap();

        let late = r.begin(1);
        r.saw(0, late, ZERO).unwrap();
        let later = r.begin(1);
        assert!(r.saw(0, later, 7).is_err(), "a read that began after the write can only have seen the discard");
    }

    #[test]
    fn what_was_frozen_is_settled_by_who_sees_it() {
        let mut r = Registers::default();
        let a = r.begin(7);
        r.write(0..1, a, 7);
        for seen in [7, ZERO] {
            let mut frozen = r.frozen();
            frozen.may_hold(0..1, 8);
            let read = frozen.begin(1);
            frozen.saw(0, read, seen).unwrap();
            let again = frozen.begin(1);
            assert!(frozen.saw(0, again, 8).is_err());
            frozen.saw(0, again, seen).unwrap();
        }
        r.acknowledge(0..1, a).unwrap();
        let mut frozen = r.frozen();
        let read = frozen.begin(1);
        assert!(frozen.saw(0, read, ZERO).is_err());
    }

    #[test]
    fn sectors_that_share_a_register_are_judged_like_single_ones() {
        for seed in 0..200 {
            let mut rng = crate::TestRng::new(seed);
            let (mut shared, mut single, mut open) = (Registers::default(), Registers::default(), vec![]);
            for step in 0..60 {
                let (begun, first, stamp) = (shared.begin(1 + step / 25), rng.below(24), rng.below(3));
                single.begin(begun.gateway);
                let range = first..first + rng.below(12);
                match rng.below(4) {
                    0 => {
                        shared.write(range.clone(), begun, stamp);
                        range.clone().for_each(|s| single.write(s..s + 1, begun, stamp));
                        open.push((range, begun));
                    }
                    1 if !open.is_empty() => {
                        let (range, begun) = open.swap_remove(rng.index(open.len()));
                        assert_eq!(shared.acknowledge(range.clone(), begun), single.acknowledge(range, begun));
                    }
                    _ => assert_eq!(shared.saw(first, begun, stamp), single.saw(first, begun, stamp)),
                }
            }
            assert_eq!(shared.sectors(), single.sectors());
        }
    }

    #[test]
    fn sectors_tell_where_they_belong() {
        let mut bytes = vec![1; 2 * SECTOR];
        fill(&mut bytes, 5, 9);
        assert_eq!((stamp_of(&bytes[..SECTOR], 5), stamp_of(&bytes[SECTOR..], 6)), (Ok(9), Ok(9)));
        assert!(stamp_of(&bytes[..SECTOR], 6).is_err());
        bytes[100] ^= 1;
        assert!(stamp_of(&bytes[..SECTOR], 5).is_err());
        assert_eq!(stamp_of(&[0; SECTOR], 5), Ok(ZERO));
    }
}
