//! One volume of 2,048 sectors, and meta servers.

use super::settle;
use crate::cluster::{Claim, Cluster, Directory, Medium, Placement, Tenure};
use crate::server::{Slots, Units};
use levee_export::nbd::{Answer, Marks};
use levee_export::{Command, Kind, Outcome};
use levee_proto::VolumeId;
use levee_proto::api::{ChapSecret, ExportedVolume, InitiatorAccess, Reservations};
use std::cell::{Cell, RefCell};
use std::pin::Pin;
use std::rc::Rc;
use tokio::sync::oneshot;

pub const TARGET: &str = "iqn.2026-12.levee:0123456789abcdef0000000000000001";
pub const SECRET: &str = "a-secret-for-all";
/// The last is known by its name alone.
pub const INITIATORS: [&str; 3] = ["iqn.2026-01.test:a", "iqn.2026-01.test:b", "iqn.2026-01.test:guest"];

#[derive(Default)]
pub struct Volume {
    pub bytes: RefCell<Vec<u8>>,
    /// Commands and commits wait until the test ends them.
    pub is_manual: Cell<bool>,
    pub commands: RefCell<Vec<(Command, oneshot::Sender<Outcome>)>>,
    pub commits: RefCell<Vec<oneshot::Sender<()>>>,
    /// Flushes wait in any case.
    pub is_fencing: Cell<bool>,
    pub is_flushed: Cell<bool>,
    pub table: RefCell<Reservations>,
    pub is_meta_down: Cell<bool>,
    pub directory: RefCell<Rc<Directory>>,
}

impl Volume {
    /// Carries out a waiting command, and returns the data that it has written.
    pub fn end_command(&self, index: usize) -> Vec<u8> {
        let (command, done) = self.commands.borrow_mut().remove(index);
        let (mut bytes, range) =
            (self.bytes.borrow_mut(), command.offset as usize..(command.offset + command.len) as usize);
        match command.kind {
            Kind::Write => bytes[range.clone()].copy_from_slice(&command.data),
            Kind::Flush => self.is_flushed.set(true),
            Kind::Read => {}
            _ => bytes[range.clone()].fill(0),
        }
        drop(done.send(Ok(if command.kind == Kind::Read { bytes[range].to_vec() } else { Vec::new() })));
        command.data
    }

    pub async fn end_all(&self) {
        self.is_manual.set(false);
        while !self.commands.borrow().is_empty() {
            self.end_command(0);
        }
        self.commits.take().into_iter().for_each(|done| done.send(()).unwrap());
        settle().await;
    }
}

impl Medium for Volume {
    fn size(&self) -> u64 {
        self.bytes.borrow().len() as u64
    }

    fn submit(&self, command: Command) -> oneshot::Receiver<Outcome> {
        let (done, outcome) = oneshot::channel();
        let waits = self.is_manual.get() || command.kind == Kind::Flush && self.is_fencing.get();
        let index = self.commands.borrow().len();
        self.commands.borrow_mut().push((command, done));
        if !waits {
            self.end_command(index);
        }
        outcome
    }

    fn failed(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(std::future::pending())
    }

    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(async { drop(self.commands.take()) })
    }
}

impl Tenure for Volume {
    fn review(&self) -> anyhow::Result<()> {
        Ok(())
    }

    fn confirm(&self) -> Answer<'_, ()> {
        Box::pin(async { if self.is_meta_down.get() { anyhow::bail!("down") } else { Ok(()) } })
    }

    fn commit<'a>(&'a self, reservations: &'a Reservations) -> Answer<'a, ()> {
        assert!(reservations.is_valid() && reservations.revision == self.table.borrow().revision + 1);
        self.table.replace(reservations.clone());
        let (done, known) = oneshot::channel();
        match self.is_manual.get() {
            true => self.commits.borrow_mut().push(done),
            false => done.send(()).unwrap(),
        }
        Box::pin(async { Ok(known.await?) })
    }

    fn data(&self, offset: u64) -> Answer<'_, Marks> {
        Box::pin(async move { Ok(Marks { part: offset..u64::MAX, ranges: vec![4096..8192, 16384..20480] }) })
    }

    fn release(&self) -> Answer<'_, ()> {
        Box::pin(async { Ok(()) })
    }
}

struct OneVolume(Rc<Volume>);

impl Cluster for OneVolume {
    fn directory(&self) -> Rc<Directory> {
        self.0.directory.borrow().clone()
    }

    fn is_cut_off(&self) -> bool {
        self.0.is_meta_down.get()
    }

    fn refresh(&self) -> Answer<'_, ()> {
        self.0.confirm()
    }

    fn locate<'a>(&'a self, _: &'a ExportedVolume) -> Answer<'a, Option<String>> {
        Box::pin(async { Ok(None) })
    }

    fn substitute(&self, _: VolumeId) -> Answer<'_, Option<String>> {
        Box::pin(async { Ok(Some("192.0.2.2:3260".into())) })
    }

    fn open<'a>(&'a self, _: &'a ExportedVolume) -> Answer<'a, Placement> {
        let claim =
            Claim { medium: self.0.clone(), tenure: self.0.clone(), reservations: self.0.table.borrow().clone() };
        Box::pin(async { Ok(Placement::Here(claim)) })
    }
}

pub fn target() -> (Rc<Units>, Rc<Volume>) {
    let access = |name: &str| InitiatorAccess {
        name: name.into(),
        secret: ChapSecret(SECRET.into()),
        by_name: name == INITIATORS[2],
    };
    let initiators = INITIATORS.map(access).into();
    let exported = ExportedVolume {
        id: VolumeId(1),
        name: "disk".into(),
        target: TARGET.into(),
        initiators,
        node: None,
        identity: None,
    };
    let portals = (1..=16).map(|host| vec![format!("192.0.2.{host}:3260")]).collect();
    let directory = Rc::new(Directory { volumes: Rc::new([(TARGET.into(), exported)].into()), portals });
    let volume = Rc::new(Volume { bytes: vec![0; 1 << 20].into(), directory: directory.into(), ..Volume::default() });
    (Rc::new(Units::new(Rc::new(OneVolume(volume.clone())), Slots::new(256))), volume)
}
