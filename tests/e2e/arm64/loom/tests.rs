//! Runs the inbox between cores under every interleaving and memory order that loom can produce.
//!
//! Neither x86-64 nor an emulated aarch64 reorders memory accesses as a real aarch64 does.

#[path = "../../../../rdma/src/mesh/inbox.rs"]
mod inbox;

use batch::Batch;
use inbox::Inbox;
use loom::sync::{self, Arc};
use loom::thread::{self, JoinHandle};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use std::os::fd::OwnedFd;

mod batch {
    #[derive(Default)]
    pub struct Batch(pub Vec<u8>);

    impl Batch {
        pub fn append(&mut self, later: &mut Batch) {
            self.0.append(&mut later.0);
        }
    }
}

struct Receiver {
    inbox: Arc<Inbox>,
    event: OwnedFd,
    received: Vec<u8>,
}

impl Receiver {
    fn new() -> Receiver {
        let inbox = Arc::new(Inbox::new().unwrap());
        let event = inbox.open().unwrap();
        // All of loom's threads share one real thread, which must not block.
        fcntl(&event, FcntlArg::F_SETFL(OFlag::O_NONBLOCK)).unwrap();
        Receiver { inbox, event, received: Vec::new() }
    }

    /// Starts a thread that posts each message in its own batch.
    fn sender(&self, messages: &'static [u8]) -> JoinHandle<()> {
        let inbox = self.inbox.clone();
        thread::spawn(move || messages.iter().for_each(|message| assert!(inbox.post(&mut Batch(vec![*message])))))
    }

    fn receive(&mut self) {
        let mut batch = Batch::default();
        self.inbox.receive(&mut batch);
        self.received.append(&mut batch.0);
    }

    fn wake_ups(&self) -> u64 {
        let mut count = [0; 8];
        nix::unistd::read(&self.event, &mut count).map_or(0, |_| u64::from_ne_bytes(count))
    }
}

#[test]
fn a_receiver_that_sleeps_is_woken_once_and_gets_all_messages_in_order() {
    loom::model(|| {
        let mut receiver = Receiver::new();
        let senders = [receiver.sender(&[1, 2]), receiver.sender(&[3])];
        receiver.receive();
        let is_asleep = receiver.inbox.enable_wake_up();
        senders.into_iter().for_each(|sender| sender.join().unwrap());
        assert_eq!(receiver.wake_ups(), u64::from(is_asleep && receiver.received.len() < 3));
        receiver.inbox.disable_wake_up();
        receiver.receive();
        assert!(matches!(receiver.received[..], [1, 2, 3] | [1, 3, 2] | [3, 1, 2]), "{:?}", receiver.received);
    });
}

#[test]
fn a_receiver_that_wakes_for_other_work_misses_no_message() {
    loom::model(|| {
        let mut receiver = Receiver::new();
        let sender = receiver.sender(&[1, 2]);
        if receiver.inbox.enable_wake_up() {
            receiver.inbox.disable_wake_up();
        }
        receiver.receive();
        // Only a later wake-up can end the next sleep.
        receiver.wake_ups();
        let is_asleep = receiver.inbox.enable_wake_up();
        sender.join().unwrap();
        if !is_asleep || receiver.wake_ups() > 0 {
            receiver.receive();
        }
        assert_eq!(receiver.received, [1, 2]);
    });
}

#[test]
fn a_receiver_that_polls_costs_its_senders_no_wake_up() {
    loom::model(|| {
        let mut receiver = Receiver::new();
        assert!(receiver.inbox.enable_wake_up());
        receiver.inbox.disable_wake_up();
        let sender = receiver.sender(&[1]);
        receiver.receive();
        sender.join().unwrap();
        receiver.receive();
        assert_eq!((receiver.wake_ups(), receiver.inbox.receipts(), receiver.received), (0, 1, vec![1]));
    });
}

#[test]
fn a_sender_keeps_the_batch_that_a_closing_inbox_rejects() {
    loom::model(|| {
        let inbox = Receiver::new().inbox;
        let shared = inbox.clone();
        let closer = thread::spawn(move || shared.close());
        let mut batch = Batch(vec![1]);
        assert_eq!(inbox.post(&mut batch), batch.0.is_empty());
        closer.join().unwrap();
        assert!(!inbox.is_open() && !inbox.post(&mut batch));
    });
}
