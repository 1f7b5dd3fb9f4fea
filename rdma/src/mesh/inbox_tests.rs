//! Not in `inbox.rs`, which is also built with loom's types.

use super::batch::Batch;
use super::inbox::Inbox;
use std::fs::File;
use std::io::{Read, Write};

#[test]
fn only_the_first_batch_for_a_sleeping_receiver_wakes_it() {
    let inbox = Inbox::new().unwrap();
    let mut event = File::from(inbox.open().unwrap());
    let mut wake_ups_for_three_batches = || {
        (0..3).for_each(|_| assert!(inbox.post(&mut Batch::default())));
        assert!(!inbox.enable_wake_up());
        inbox.receive(&mut Batch::default());
        // Reading a counter of zero would block.
        event.write_all(&1u64.to_ne_bytes()).unwrap();
        let mut count = [0; 8];
        event.read_exact(&mut count).unwrap();
        u64::from_ne_bytes(count) - 1
    };
    assert_eq!(wake_ups_for_three_batches(), 0);
    assert!(inbox.enable_wake_up());
    assert_eq!(wake_ups_for_three_batches(), 1);
    assert!(inbox.enable_wake_up());
    inbox.disable_wake_up();
    assert_eq!(wake_ups_for_three_batches(), 0);
}
