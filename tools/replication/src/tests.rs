//! Sessions with a site that is too old. The simulator covers those between current sites.

use crate::{Batch, Connector, Disk, Link, Message, Result, Site, receive, send};
use futures_lite::future::{block_on, pending};
use levee_proto::Version;
use levee_proto::api::*;
use std::cell::RefCell;
use std::time::Duration;
use uuid::Uuid;

/// A primary without volumes, and its link to a site that sends one message.
#[derive(Default)]
struct Stub {
    incoming: RefCell<Option<Message>>,
    sent: RefCell<Vec<Message>>,
    steps: RefCell<Vec<ReplicatorStep>>,
}

fn state(role: SiteRole, protocol: Option<u32>) -> SiteState {
    let (points, receiving, replaced_term) = (Vec::new(), None, None);
    SiteState { role, term: 1, is_origin: true, is_suspended: false, points, receiving, protocol, replaced_term }
}

#[test]
fn an_old_sender_is_told_why_it_is_refused_and_changes_nothing() {
    let greeting = Greeting {
        group: Uuid::nil(),
        name: "db".into(),
        settings: ReplicationSettings::default(),
        addresses: Vec::new(),
        is_new: true,
        state: state(SiteRole::Primary, None),
    };
    let stub = Stub { incoming: Some(Message::Hello(greeting)).into(), ..Stub::default() };
    block_on(receive(&stub, &&stub)).unwrap_err();
    assert!(matches!(&stub.sent.take()[..], [Message::Failed(why)] if why.contains("the sending site is too old")));
    assert!(stub.steps.take().is_empty());
}

#[test]
fn an_old_receiver_is_heard_and_then_becomes_the_groups_problem() {
    let stub = Stub { incoming: Some(Message::Welcome(state(SiteRole::Standby, None))).into(), ..Stub::default() };
    block_on(send(&stub, &&stub, Uuid::nil())).unwrap_err();
    assert!(matches!(stub.sent.take()[..], [Message::Hello(_)]));
    let steps = stub.steps.take();
    let [_, ReplicatorStep::Heard { .. }, ReplicatorStep::Release { problem: Some(problem) }] = &steps[..] else {
        panic!("{steps:?}");
    };
    assert!(problem.contains("the receiving site is too old"), "{problem}");
}

impl Link for &Stub {
    async fn send(&self, message: Message) -> Result<()> {
        self.sent.borrow_mut().push(message);
        Ok(())
    }

    async fn receive(&self) -> Result<Message> {
        Ok(self.incoming.take().expect("the session ends after one message"))
    }

    async fn lost(&self) {
        pending().await
    }
}

impl<'a> Connector for &'a Stub {
    type Link = &'a Stub;

    fn addresses(&self) -> Vec<String> {
        Vec::new()
    }

    async fn connect(&self, _: &[String]) -> Result<&'a Stub> {
        Ok(self)
    }

    async fn woken(&self) {
        pending().await
    }
}

impl Site for Stub {
    type Disk = Stub;

    fn node(&self) -> &str {
        "node-1"
    }

    fn now(&self) -> Duration {
        Duration::ZERO
    }

    async fn sleep(&self, _: Duration) {
        pending().await
    }

    async fn stopping(&self) {
        pending().await
    }

    async fn step(&self, request: &ReplicatorRequest) -> Result<GroupProgress> {
        self.steps.borrow_mut().push(request.step.clone());
        Ok(GroupProgress {
            name: "db".into(),
            session: Some(1),
            now_ms: 0,
            state: state(SiteRole::Primary, Some(2)),
            is_new: true,
            peers: Vec::new(),
            settings: ReplicationSettings::default(),
            volumes: Vec::new(),
            points: Vec::new(),
            delivered: None,
            plans: Vec::new(),
            missing: Vec::new(),
            verifying: None,
        })
    }

    async fn served(&self, _: &str) -> Result<()> {
        unreachable!()
    }

    async fn has_changed(&self, _: &str, _: Version) -> Result<bool> {
        unreachable!()
    }

    async fn changes(&self, _: &str, _: Version, _: Version) -> Result<Vec<ByteRange>> {
        unreachable!()
    }

    async fn mapped(&self, _: &str, _: u64) -> Result<Vec<ByteRange>> {
        unreachable!()
    }

    async fn map_page(&self, _: &str, _: u64) -> Result<DataMap> {
        unreachable!()
    }

    async fn check_room(&self, _: &BulkWrite) -> Result<()> {
        unreachable!()
    }

    async fn open(&self, _: &str) -> Result<Stub> {
        unreachable!()
    }
}

impl Disk for Stub {
    async fn read(&mut self, _: Vec<ByteRange>) -> Result<Vec<u8>> {
        unreachable!()
    }

    async fn write(&mut self, _: Batch, _: bool) -> Result<()> {
        unreachable!()
    }
}
