//! One site: the real state machine, and a model of the data.

use super::gateways::Gateway;
use super::world::GROUP;
use levee_core::sync::Event;
use levee_meta_state::{Found, State};
use levee_proto::api::*;
use levee_proto::{BLOCK_SIZE, CHUNK_SIZE, NodeId, Version, View, VolumeId};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use uuid::Uuid;

pub const NODES: [&str; 2] = ["n1", "n2"];
pub const BLOCK: u64 = BLOCK_SIZE as u64;

/// The value of each block that is not zero.
pub type Content = BTreeMap<u64, u64>;

/// Values by block and version.
type Entries = BTreeMap<(u64, Version), u64>;

pub struct Cluster {
    pub state: RefCell<State>,
    pub entries: RefCell<BTreeMap<VolumeId, Entries>>,
    /// The gateway that opened each volume last. It has fenced the others.
    pub gateways: RefCell<BTreeMap<VolumeId, Rc<Gateway>>>,
    /// Of both daemons.
    pub incarnation: Cell<u64>,
    pub changed: Event,
}

/// That of a node with one disk.
pub fn registration(number: u128, name: &str, incarnation: u64) -> RegisterNode {
    let (uuid, path, class) = (Uuid::from_u128(number), "/disk".into(), DiskClass::default());
    RegisterNode {
        name: name.into(),
        incarnation: Uuid::from_u128(incarnation.into()),
        admin_url: format!("http://{name}:1"),
        cores: vec![format!("{name}:2")],
        disks: vec![RegisterDisk { uuid, path, capacity: 1000 * CHUNK_SIZE, shards: 1, class }],
        ..RegisterNode::default()
    }
}

impl Cluster {
    pub fn new(site: usize) -> Cluster {
        let mut state = State::default();
        state.apply(&Found { cluster: Uuid::from_u128(site as u128 + 1) }).expect("a new cluster");
        let cluster = Cluster {
            state: RefCell::new(state),
            entries: RefCell::default(),
            gateways: RefCell::default(),
            incarnation: Cell::new(0),
            changed: Event::new(),
        };
        cluster.start_daemons();
        cluster
    }

    pub fn start_daemons(&self) {
        self.incarnation.set(self.incarnation.get() + 1);
        self.gateways.borrow_mut().clear();
        for (number, name) in (1..).zip(NODES) {
            let node = registration(number, name, self.incarnation.get());
            self.state.borrow_mut().apply(&node).expect("a node");
        }
        self.changed.notify();
    }

    pub fn alive(&self) -> BTreeSet<NodeId> {
        self.state.borrow().node_ids().collect()
    }

    pub fn group(&self) -> Option<ReplicationGroup> {
        let state = self.state.borrow();
        state.replication_group(GROUP, state.clock_ms()).ok()
    }

    pub fn progress(&self) -> Option<GroupProgress> {
        self.state.borrow().replication_progress(GROUP)
    }

    /// The volumes that users see.
    pub fn volumes(&self) -> Vec<(VolumeId, String)> {
        let state = self.state.borrow();
        let all = state.volumes_above(VolumeId(0)).filter(|(_, volume)| !volume.is_hidden() && !volume.read_only);
        all.map(|(id, volume)| (id, volume.name.clone())).collect()
    }

    pub fn id(&self, name: &str) -> Option<VolumeId> {
        self.state.borrow().volume_named(name).ok().map(|volume| volume.id)
    }

    /// The version and the value of each block's newest entry that the view sees.
    pub fn seen(&self, id: VolumeId, view: &View) -> BTreeMap<u64, (Version, u64)> {
        let entries = self.entries.borrow();
        let seen = entries.get(&id).into_iter().flatten().filter(|((_, version), _)| view.sees(*version));
        seen.map(|((block, version), value)| (*block, (*version, *value))).collect()
    }

    pub fn content(&self, id: VolumeId, view: &View) -> Content {
        let parent = self.state.borrow().volume(id).and_then(|volume| volume.parent);
        let mut content = parent.and_then(|of| self.snapshot(of.volume, of.version)).unwrap_or_default();
        content.extend(self.seen(id, view).into_iter().map(|(block, (_, value))| (block, value)));
        content.retain(|_, value| *value != 0);
        content
    }

    pub fn head(&self, id: VolumeId) -> Content {
        let view = self.state.borrow().volume(id).map(|volume| volume.view());
        view.map(|view| self.content(id, &view)).unwrap_or_default()
    }

    pub fn snapshot(&self, id: VolumeId, version: Version) -> Option<Content> {
        let view = self.state.borrow().volume(id)?.history().snapshots.get(&version)?.view(version);
        Some(self.content(id, &view))
    }

    /// Whether a guest that is started with its usual command would get the volume.
    pub fn has_usual_socket(&self, id: VolumeId) -> bool {
        let state = self.state.borrow();
        let intent = state.volume(id).and_then(|volume| state.intent(volume.user()?.node, 0));
        intent.is_some_and(|intent| intent.attach.iter().any(|want| want.volume == id && !want.private_socket))
    }
}
