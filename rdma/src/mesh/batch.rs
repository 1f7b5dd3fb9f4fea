//! Messages between cores, in the order in which they were sent.
//!
//! Block data moves by handle. A [`List`] on the heap does not: its memory comes from a pool of its thread, which would
//! drain. Its items are copied into the batch instead, and the receiver rebuilds the list from its own pool.

use levee_buffer::{Bytes, List};
use levee_proto::Version;
use levee_proto::wire::{BlockEntry, Reply, Request};
use std::collections::VecDeque;

/// Identifies a call at its caller.
#[derive(Clone, Copy)]
pub(crate) struct Tag {
    pub id: u64,
    pub kind: u16,
}

pub(crate) enum Message {
    Request(Tag, Request, Bytes),
    Response(Tag, Reply, Bytes),
    /// The sender's last message.
    Stopped,
}

struct Envelope {
    from: u16,
    /// Length of the message's list, if its items are stored separately.
    detached: usize,
    message: Message,
}

#[derive(Default)]
pub(crate) struct Batch {
    envelopes: VecDeque<Envelope>,
    entries: VecDeque<BlockEntry>,
    hidden: VecDeque<(Version, Version)>,
}

impl Batch {
    pub fn is_empty(&self) -> bool {
        self.envelopes.is_empty()
    }

    #[inline]
    pub fn push(&mut self, from: u16, mut message: Message) {
        let detached = match &mut message {
            Message::Request(_, Request::Read { view, .. } | Request::ReadShared { view, .. }, _) => {
                detach(&mut view.hidden, &mut self.hidden)
            }
            Message::Response(_, Reply::Read { entries, .. }, _) => detach(entries, &mut self.entries),
            _ => 0,
        };
        self.envelopes.push_back(Envelope { from, detached, message });
    }

    /// Removes the oldest message, and returns it with its sender.
    #[inline]
    pub fn pop(&mut self) -> Option<(u16, Message)> {
        let Envelope { from, detached, mut message } = self.envelopes.pop_front()?;
        match &mut message {
            _ if detached == 0 => {}
            Message::Request(_, Request::Read { view, .. } | Request::ReadShared { view, .. }, _) => {
                view.hidden.extend(self.hidden.drain(..detached));
            }
            Message::Response(_, Reply::Read { entries, .. }, _) => entries.extend(self.entries.drain(..detached)),
            _ => {}
        }
        Some((from, message))
    }

    /// Moves all messages of `later` to the end. Both batches keep their capacity.
    pub fn append(&mut self, later: &mut Batch) {
        self.envelopes.append(&mut later.envelopes);
        self.entries.append(&mut later.entries);
        self.hidden.append(&mut later.hidden);
    }
}

fn detach<T: Copy, const N: usize>(list: &mut List<T, N>, items: &mut VecDeque<T>) -> usize {
    if !list.spilled() {
        return 0;
    }
    items.extend(list.iter());
    std::mem::take(list).len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use levee_buffer::spare;
    use levee_proto::view::View;
    use levee_proto::{ChunkId, DiskId, ReplicaId, VolumeId};

    fn read(count: u32) -> (Request, Reply) {
        let view = View { version: Version::MAX, hidden: (0..count).map(|n| (Version(n), Version(n))).collect() };
        let (volume, chunk, replica, disk) = (VolumeId(1), ChunkId(2), ReplicaId(3), DiskId(4));
        let reply = Reply::Read { entries: (0..count).map(BlockEntry::absent).collect(), spent: Default::default() };
        (Request::ReadShared { volume, chunk, replica, disk, view, block: 0, count }, reply)
    }

    #[test]
    fn lists_arrive_intact_and_their_memory_stays_with_the_sender() {
        let (mut inbox, mut outbox, tag) = (Batch::default(), Batch::default(), Tag { id: 0, kind: 0 });
        let counts = [32, 1, 0, 5, 2];
        for (request, reply) in counts.map(read) {
            outbox.push(1, Message::Request(tag, request, Bytes::new()));
            outbox.push(2, Message::Response(tag, reply, Bytes::new()));
            inbox.append(&mut outbox);
        }
        assert!(spare::take::<Vec<BlockEntry>>().is_some() && spare::take::<Vec<(Version, Version)>>().is_some());
        for (request, reply) in counts.map(read) {
            assert!(matches!(inbox.pop(), Some((1, Message::Request(_, received, _))) if received == request));
            assert!(matches!(inbox.pop(), Some((2, Message::Response(_, received, _))) if received == reply));
        }
        assert!(inbox.is_empty());
    }
}
