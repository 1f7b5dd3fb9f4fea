//! What belongs to a shard while it is open: its disk, its state, and the events by which its tasks wake each other.

use super::error::StoreError;
use super::layout::ShardGeometry;
use super::limits::*;
use super::state::State;
use crate::ports::{Disk, Runtime, is_no_space};
use crate::sync::Event;
use levee_buffer::Bytes;
use levee_proto::ChunkId;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// What the handles and the tasks of a shard share.
pub struct Inner<D, R> {
    pub disk: D,
    pub rt: R,
    pub geometry: ShardGeometry,
    /// See [`Superblock::power_safe_cache`](super::Superblock::power_safe_cache).
    pub power_safe_cache: bool,
    /// Of the whole disk.
    pub shards: u16,
    pub state: RefCell<State>,
    /// The log writer has something to look at.
    pub work: Event,
    /// The background task has.
    pub background: Event,
    /// A checkpoint was finished or abandoned, or a task has ended.
    pub checkpoints: Event,
    /// Tasks that have not ended.
    pub tasks: Cell<u32>,
}

impl<D: Disk, R: Runtime> Inner<D, R> {
    /// Runs one of the shard's tasks.
    pub fn spawn(self: &Rc<Self>, task: impl Future<Output = ()> + 'static) {
        let inner = self.clone();
        self.tasks.set(self.tasks.get() + 1);
        self.rt.spawn(async move {
            task.await;
            inner.tasks.set(inner.tasks.get() - 1);
            inner.checkpoints.notify();
        });
    }

    /// Reads from the disk, without a task if it supports that.
    #[inline]
    pub fn read_then(self: &Rc<Self>, pos: u64, len: usize, finish: impl FnOnce(io::Result<Bytes>) + 'static) {
        if let Err(finish) = self.disk.start_read(pos, len, finish) {
            let inner = self.clone();
            self.rt.spawn(async move { finish(inner.disk.read(pos, len).await.map(Into::into)) });
        }
    }

    /// The background task has processed so many blocks: requests that waited for that may go on.
    pub fn report_progress(&self, blocks: usize) {
        let pacer = &mut self.state.borrow_mut().pacer;
        let was_blocking = pacer.is_blocking();
        pacer.repay(blocks as u64, self.rt.now());
        if was_blocking && !pacer.is_blocking() {
            self.work.notify();
        }
    }

    /// Allocates a segment's space. If there is none below the disk, the shard goes on with what it has.
    pub async fn allocate(&self, segment: u32) -> io::Result<()> {
        let (start, size) = (self.geometry.segment_pos(segment), self.geometry.segment_size as usize);
        match self.disk.allocate(start, size).await {
            Ok(()) => {
                let s = &mut *self.state.borrow_mut();
                if s.segments.is_starved() {
                    tracing::info!(shard = self.geometry.shard, "the file system has free space again");
                    s.checkpoint.no_room = false;
                }
                s.segments.has_room(segment);
            }
            Err(e) if is_no_space(&e) => self.starve(&[segment], &e),
            Err(e) => return Err(e),
        }
        self.work.notify();
        Ok(())
    }

    /// There is no room below the disk for these segments, which were never written.
    pub fn starve(&self, segments: &[u32], e: &io::Error) {
        let s = &mut *self.state.borrow_mut();
        if !s.segments.is_starved() {
            tracing::warn!(shard = self.geometry.shard, "the file system is full, and so is the disk: {e}");
        }
        segments.iter().for_each(|segment| s.segments.starve(*segment));
        s.allocate_again_at = self.rt.now() + Duration::from_millis(NO_SPACE_PAUSE_MS);
    }

    /// Stops the shard: everything outstanding and everything later gets the error.
    pub fn fail(&self, what: &str, e: &io::Error) {
        let error = StoreError::Failed(format!("{what}: {e}").into());
        tracing::error!(shard = self.geometry.shard, "{error}");
        {
            let s = &mut *self.state.borrow_mut();
            s.failed = Some(error.clone());
        }
        let (foreground, moves) = {
            let s = self.state.borrow();
            (s.foreground.tickets(), s.moves.tickets())
        };
        foreground.fail(error.clone());
        moves.fail(error);
        self.work.notify();
        self.background.notify();
        self.checkpoints.notify();
    }

    /// A read has failed, or returned other data. If the whole disk has failed, that says nothing about the block.
    pub fn note_bad_block(&self, chunk: ChunkId) {
        if !self.disk.has_failed() {
            self.state.borrow_mut().index.bad_chunks.note(chunk);
        }
    }
}
