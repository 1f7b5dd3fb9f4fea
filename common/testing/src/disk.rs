//! A disk in memory, with a volatile cache and faults.

mod pages;
mod state;

pub use pages::ReadBuf;

use crate::{TestRng, TestRuntime};
use levee_buffer::Bytes;
use levee_ports::sync::yield_now;
use levee_ports::{Disk, Runtime};
use pages::{PAGE, Page, Pages, expand, paged};
use state::{Counts, Faults, Flight, Pace, Space, State, strikes};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// What Linux says of a sector that cannot be read.
const EIO: i32 = 5;

/// What happens, when power fails, to writes that no sync has made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashStyle {
    /// All are lost.
    LoseAll,
    /// All that had completed are there.
    KeepAll,
    /// Each 512-byte sector of each write, completed or still in flight, is there or not, in any order.
    Random,
}

/// A sparse disk that reads as zeros where nothing was written. Clones are handles to the same disk.
///
/// Writes land when they complete and survive [`MemDisk::crash`] for certain only after a sync that
/// began later. Every operation takes a few turns of the executor, or, on a disk with a pace, some time, so that
/// operations overlap.
#[derive(Clone)]
pub struct MemDisk(Rc<RefCell<State>>);

impl MemDisk {
    /// An empty disk of `size` bytes; `seed` decides how long operations take and what a crash tears.
    pub fn new(size: u64, seed: u64) -> MemDisk {
        assert_eq!(size % PAGE as u64, 0, "size is whole blocks");
        MemDisk(Rc::new(RefCell::new(State {
            size,
            pages: Pages::default(),
            bad: BTreeSet::new(),
            unsynced: Vec::new(),
            in_flight: BTreeMap::new(),
            next_id: 0,
            rng: TestRng::new(seed),
            counts: Counts::default(),
            faults: Faults::default(),
            pace: None,
            needs_allocation: true,
            zeros_ahead: 0,
            can_discard: false,
        })))
    }

    /// From now on it is a block device, for which writing zeros first gains nothing.
    pub fn become_device(&self) {
        self.0.borrow_mut().needs_allocation = false;
    }

    /// From now on it takes discards.
    pub fn allow_discards(&self) {
        self.0.borrow_mut().can_discard = true;
    }

    /// Sets what [`Disk::zeros_ahead`] returns.
    pub fn want_zeros_ahead(&self, bytes: usize) {
        self.0.borrow_mut().zeros_ahead = bytes;
    }

    /// From now on each operation takes between `least` and `most` of `rt`'s time.
    pub fn set_pace(&self, rt: &TestRuntime, least: Duration, most: Duration) {
        let mut s = self.0.borrow_mut();
        let stalled_until = s.pace.as_ref().map_or(Duration::ZERO, |p| p.stalled_until);
        s.pace = Some(Pace { rt: rt.clone(), least, most, stalled_until });
    }

    /// No operation completes for `time`. Only on a disk with a pace.
    pub fn stall(&self, time: Duration) {
        if let Some(pace) = &mut self.0.borrow_mut().pace {
            pace.stalled_until = pace.rt.now() + time;
        }
    }

    /// Bytes on the disk.
    pub fn size(&self) -> u64 {
        self.0.borrow().size
    }

    /// An independent disk with the content that this one would have after `style` of crash now.
    pub fn fork(&self, style: CrashStyle, seed: u64) -> MemDisk {
        let s = self.0.borrow();
        let copy = MemDisk(Rc::new(RefCell::new(State {
            size: s.size,
            pages: s.pages.clone(),
            bad: s.bad.clone(),
            unsynced: s.unsynced.clone(),
            in_flight: s.in_flight.clone(),
            next_id: s.next_id,
            rng: TestRng::new(seed),
            counts: Counts::default(),
            faults: Faults::default(),
            pace: None,
            needs_allocation: s.needs_allocation,
            zeros_ahead: s.zeros_ahead,
            can_discard: s.can_discard,
        })));
        copy.crash(style);
        copy
    }

    /// Gives it the content of a [fork](MemDisk::fork). Nothing may be using it.
    pub fn put_back(&self, fork: &MemDisk) {
        self.crash(CrashStyle::KeepAll);
        self.0.borrow_mut().pages = fork.0.borrow().pages.clone();
    }

    /// Power fails and comes back: what was not durable goes as `style` says, faults are cleared.
    /// Drop the tasks that used the disk first ([`TestRuntime::abort_all`], [`TestRuntime::kill`]).
    pub fn crash(&self, style: CrashStyle) {
        let s = &mut *self.0.borrow_mut();
        let landed = std::mem::take(&mut s.unsynced);
        let flying = std::mem::take(&mut s.in_flight);
        s.faults.clear();
        if style == CrashStyle::KeepAll {
            return;
        }
        for w in landed.iter().rev() {
            s.pages.put(w.new.first, &w.old);
        }
        if style == CrashStyle::LoseAll {
            return;
        }
        let mut writes: Vec<Flight> = landed.into_iter().map(|w| w.new).collect();
        writes.extend(flying.into_values());
        while !writes.is_empty() {
            let i = s.rng.index(writes.len());
            let write = writes.swap_remove(i);
            s.land_torn(&write);
        }
    }

    /// The process dies but the machine lives: completed writes stay, those in flight land or not.
    pub fn kill(&self) {
        let s = &mut *self.0.borrow_mut();
        s.faults.clear();
        for (id, write) in std::mem::take(&mut s.in_flight) {
            if s.rng.one_in(2) {
                s.land(id, write);
            }
        }
    }

    /// The `after`-th write from now (0: the next) fails, having landed in part.
    pub fn fail_write(&self, after: u64) {
        self.0.borrow_mut().faults.write = Some(after);
    }

    /// The `after`-th sync from now fails, and what it should have made durable is not made so
    /// by a later one either.
    pub fn fail_sync(&self, after: u64) {
        self.0.borrow_mut().faults.sync = Some(after);
    }

    /// The `after`-th read from now fails.
    pub fn fail_read(&self, after: u64) {
        self.0.borrow_mut().faults.read = Some(after);
    }

    /// The `after`-th read from now returns a flipped bit; the disk itself is sound.
    pub fn flip_read(&self, after: u64) {
        self.0.borrow_mut().faults.flip_read = Some(after);
    }

    /// The file system below has room for so many bytes more; what lies below `from` has its room already. `None`: for
    /// everything.
    pub fn limit_space(&self, from: u64, bytes: Option<u64>) {
        let faults = &mut self.0.borrow_mut().faults;
        let taken = faults.space.take().map(|space| space.taken).unwrap_or_default();
        let space = |bytes: u64| Space { left: bytes / PAGE as u64, from: from / PAGE as u64, taken };
        faults.space = bytes.map(space);
    }

    /// No fault that was armed strikes any more, and nothing stalls.
    pub fn clear_faults(&self) {
        let mut s = self.0.borrow_mut();
        s.faults.clear();
        if let Some(pace) = &mut s.pace {
            pace.stalled_until = Duration::ZERO;
        }
    }

    /// Power fails when `operations` more have begun: none completes any more. Follow with
    /// [`MemDisk::crash`].
    pub fn power_off_after(&self, operations: u64) {
        self.0.borrow_mut().faults.power = Some(operations);
    }

    /// The same during a write whose first page `matches`, after `skip` others that do.
    pub fn power_off_at_write(&self, skip: u64, matches: impl Fn(&[u8]) -> bool + 'static) {
        self.0.borrow_mut().faults.power_at_write = Some((skip, Box::new(matches)));
    }

    /// Whether the power has failed in one of these ways.
    pub fn is_off(&self) -> bool {
        self.0.borrow().faults.off
    }

    /// Flips one bit (0 to 7) of the stored byte at `pos`.
    pub fn flip_bit(&self, pos: u64, bit: u8) {
        self.edit(pos, 1, |b| b[0] ^= 1 << bit);
    }

    /// From now on the page at `pos` cannot be read, until it is written: a bad sector, which the disk then replaces.
    pub fn make_unreadable(&self, pos: u64) {
        self.0.borrow_mut().bad.insert(pos / PAGE as u64);
    }

    /// The page at `pos` can be read again, with the content that it had.
    pub fn make_readable(&self, pos: u64) {
        self.0.borrow_mut().bad.remove(&(pos / PAGE as u64));
    }

    /// Positions of the pages that cannot be read, in order.
    pub fn unreadable_pages(&self) -> Vec<u64> {
        self.0.borrow().bad.iter().map(|page| page * PAGE as u64).collect()
    }

    /// Changes stored bytes behind everyone's back.
    pub fn edit(&self, pos: u64, len: usize, change: impl FnOnce(&mut [u8])) {
        let s = &mut *self.0.borrow_mut();
        let (first, last) = (pos / PAGE as u64, (pos + len as u64).div_ceil(PAGE as u64));
        let mut bytes = s.get(first * PAGE as u64, (last - first) as usize * PAGE);
        let at = (pos - first * PAGE as u64) as usize;
        change(&mut bytes[at..at + len]);
        s.pages.put(first, &paged(&[bytes]));
    }

    /// The stored bytes, without an operation.
    pub fn peek(&self, pos: u64, len: usize) -> Vec<u8> {
        let first = pos / PAGE as u64 * PAGE as u64;
        let end = (pos + len as u64).next_multiple_of(PAGE as u64);
        let bytes = self.0.borrow().get(first, (end - first) as usize);
        bytes[(pos - first) as usize..][..len].to_vec()
    }

    /// Positions of the pages that are not zero, in order.
    pub fn used_pages(&self) -> Vec<u64> {
        self.0.borrow().pages.used().map(|page| page * PAGE as u64).collect()
    }

    /// Reads begun so far.
    pub fn reads(&self) -> u64 {
        self.0.borrow().counts.reads
    }

    /// Reads that have failed at an unreadable page.
    pub fn bad_reads(&self) -> u64 {
        self.0.borrow().counts.bad_reads
    }

    /// Writes begun so far.
    pub fn writes(&self) -> u64 {
        self.0.borrow().counts.writes
    }

    /// Syncs begun so far.
    pub fn syncs(&self) -> u64 {
        self.0.borrow().counts.syncs
    }

    /// Bytes of the writes begun so far.
    pub fn bytes_written(&self) -> u64 {
        self.0.borrow().counts.bytes_written
    }

    async fn write_pages(&self, pos: u64, pages: Vec<Page>) -> io::Result<()> {
        let (id, fail) = {
            let s = &mut *self.0.borrow_mut();
            let len = pages.len() * PAGE;
            s.check_range(pos, len)?;
            s.faults.note_write(&pages);
            s.counts.writes += 1;
            s.counts.bytes_written += len as u64;
            s.next_id += 1;
            let id = s.next_id;
            let flight = Flight { first: pos / PAGE as u64, pages };
            let fits = s.faults.space.as_mut().is_none_or(|space| space.take(flight.range()));
            s.in_flight.insert(id, flight);
            (
                id,
                if fits {
                    strikes(&mut s.faults.write).then_some(io::ErrorKind::Other)
                } else {
                    Some(io::ErrorKind::StorageFull)
                },
            )
        };
        self.delay().await;
        let s = &mut *self.0.borrow_mut();
        let Some(write) = s.in_flight.remove(&id) else { return Err(io::Error::other("disk was reset")) };
        if let Some(kind) = fail {
            s.land_torn(&write);
            return Err(io::Error::new(kind, "injected write error"));
        }
        s.land(id, write);
        Ok(())
    }

    /// Takes as long as an operation does, and for ever if the power is off.
    async fn delay(&self) {
        let (turns, pause) = {
            let s = &mut *self.0.borrow_mut();
            if strikes(&mut s.faults.power) {
                s.faults.off = true;
            }
            (1 + s.rng.below(3), s.pause())
        };
        match pause {
            Some((rt, time)) => rt.sleep(time).await,
            None => {
                for _ in 0..turns {
                    yield_now().await;
                }
            }
        }
        if self.is_off() {
            std::future::pending::<()>().await;
        }
    }
}

impl Disk for MemDisk {
    type WriteBuf = Vec<u8>;
    type ReadBuf = ReadBuf;

    fn is_thin(&self) -> bool {
        self.0.borrow().faults.space.is_some()
    }

    fn zeros_ahead(&self) -> usize {
        self.0.borrow().zeros_ahead
    }

    fn needs_allocation(&self) -> bool {
        self.0.borrow().needs_allocation
    }

    fn alloc(&self, len: usize) -> Vec<u8> {
        assert_eq!(len % PAGE, 0, "buffers are whole blocks");
        vec![0xa5; len]
    }

    async fn write(&self, pos: u64, buf: Vec<u8>) -> io::Result<()> {
        let pages = paged(&[buf]);
        self.write_pages(pos, pages).await
    }

    async fn write_gathered(&self, pos: u64, pieces: Rc<Vec<Bytes>>, durable: bool) -> io::Result<()> {
        assert!(pieces.iter().all(Bytes::is_aligned));
        self.write_pages(pos, paged(&pieces)).await?;
        if durable { self.sync().await } else { Ok(()) }
    }

    async fn write_zeros(&self, pos: u64, len: usize) -> io::Result<()> {
        self.write_pages(pos, vec![None; len / PAGE]).await
    }

    async fn read(&self, pos: u64, len: usize) -> io::Result<ReadBuf> {
        let (fail, flip) = {
            let s = &mut *self.0.borrow_mut();
            s.check_range(pos, len)?;
            s.counts.reads += 1;
            (strikes(&mut s.faults.read), strikes(&mut s.faults.flip_read))
        };
        self.delay().await;
        if fail {
            return Err(io::Error::other("injected read error"));
        }
        let s = &mut *self.0.borrow_mut();
        let pages = pos / PAGE as u64..(pos + len as u64) / PAGE as u64;
        if s.bad.range(pages).next().is_some() {
            s.counts.bad_reads += 1;
            return Err(io::Error::from_raw_os_error(EIO));
        }
        let mut pages = s.pages.get(pos / PAGE as u64, len / PAGE);
        if flip {
            let (mut bytes, at) = (expand(&pages), s.rng.index(len));
            bytes[at] ^= 1 << s.rng.below(8);
            pages = paged(&[bytes]);
        }
        Ok(ReadBuf::new(pages))
    }

    fn part(buf: &mut ReadBuf, range: Range<usize>) -> &[u8] {
        buf.part(range)
    }

    async fn allocated(&self, range: Range<u64>) -> io::Result<Vec<Range<u64>>> {
        let (s, len) = (self.0.borrow(), PAGE as u64);
        let space = s.faults.space.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        Ok(space.taken.range(range.start / len..range.end / len).map(|page| page * len..(page + 1) * len).collect())
    }

    fn can_discard(&self) -> bool {
        self.0.borrow().can_discard
    }

    async fn discard(&self, pos: u64, len: usize) -> io::Result<()> {
        self.0.borrow().check_range(pos, len)?;
        // Slower than a write, so that one that is issued meanwhile lands first.
        for _ in 0..4 {
            self.delay().await;
        }
        self.0.borrow_mut().discard(pos, len);
        Ok(())
    }

    async fn sync(&self) -> io::Result<()> {
        let (covered, fail) = {
            let s = &mut *self.0.borrow_mut();
            s.counts.syncs += 1;
            // By id: another sync may shorten the list meanwhile.
            (s.unsynced.iter().map(|w| w.id).collect::<Vec<u64>>(), strikes(&mut s.faults.sync))
        };
        self.delay().await;
        self.0.borrow_mut().end_sync(&covered, fail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(disk: &MemDisk, byte: u8) -> Vec<u8> {
        let mut buf = disk.alloc(PAGE);
        buf.fill(byte);
        buf
    }

    #[test]
    fn synced_writes_survive_and_unsynced_ones_tear() {
        let mut torn = 0;
        for seed in 0..40 {
            let (rt, disk) = (TestRuntime::new(seed), MemDisk::new(1 << 20, seed));
            rt.block_on(async {
                disk.write(0, filled(&disk, 1)).await.unwrap();
                disk.sync().await.unwrap();
                disk.write(0, filled(&disk, 2)).await.unwrap();
            });
            assert_eq!(disk.fork(CrashStyle::LoseAll, seed).peek(0, PAGE), filled(&disk, 1));
            assert_eq!(disk.fork(CrashStyle::KeepAll, seed).peek(0, PAGE), filled(&disk, 2));
            let after = disk.fork(CrashStyle::Random, seed).peek(0, PAGE);
            assert!(after.iter().all(|b| *b == 1 || *b == 2));
            torn += u32::from(after.contains(&1) && after.contains(&2));
        }
        assert!(torn > 0);
    }

    #[test]
    fn faults_strike_once_where_told() {
        let (rt, disk) = (TestRuntime::new(3), MemDisk::new(1 << 20, 3));
        disk.fail_write(1);
        disk.fail_sync(0);
        disk.fail_read(0);
        rt.block_on(async {
            assert!(disk.write(0, filled(&disk, 1)).await.is_ok());
            assert!(disk.write(0, filled(&disk, 1)).await.is_err());
            assert!(disk.write(0, filled(&disk, 1)).await.is_ok());
            assert!(disk.sync().await.is_err() && disk.sync().await.is_ok());
            assert!(disk.read(0, PAGE).await.is_err() && disk.read(0, PAGE).await.is_ok());
            assert!(disk.read(1 << 20, PAGE).await.is_err());
        });
        disk.make_unreadable(PAGE as u64);
        rt.block_on(async {
            assert!(disk.read(0, PAGE).await.is_ok() && disk.read(0, 2 * PAGE).await.is_err());
            assert!(disk.read(PAGE as u64, PAGE).await.is_err(), "again and again");
            assert!(disk.write(PAGE as u64, filled(&disk, 2)).await.is_ok());
            assert!(disk.read(PAGE as u64, PAGE).await.is_ok() && disk.unreadable_pages().is_empty());
        });
        disk.power_off_after(0);
        let off = disk.clone();
        assert!(rt.run_until(disk.sync(), || off.is_off()).is_none());
        assert_eq!((disk.writes(), disk.reads(), disk.syncs()), (4, 6, 3));
    }
}
