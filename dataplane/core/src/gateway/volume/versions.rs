//! The volume's versions as its gateway follows them: at which one it writes, what its head sees, and which views are
//! live.
//!
//! Invariants:
//! - A write's seq and version are taken in one moment: of two writes of a chunk, the one with the larger seq has no
//!   smaller version.
//! - Nothing is written at a version before the meta server has opened it, for our epoch: else a gateway that does not
//!   know yet that it was replaced would leave entries behind at a version which its successor opens only later, and
//!   which would then hide what that one has written before.
//! - The views that are kept are those of one moment: the head's, and those of the snapshots that are live then.

use super::check::Invalid;
use levee_proto::api::{OpenedVolume, VolumeVersions};
use levee_proto::view::Keep;
use levee_proto::{Version, View};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// What the gateway knows of its volume's versions.
pub struct Versions {
    /// Writes are made at it.
    head: Cell<Version>,
    /// The head's.
    view: RefCell<View>,
    /// What is read by live views.
    keep: RefCell<Rc<Keep>>,
    /// As the meta server told them last.
    told: RefCell<Rc<VolumeVersions>>,
    /// Moves while something is done about them.
    progress: Cell<u64>,
}

impl Versions {
    pub fn new(volume: &OpenedVolume) -> Versions {
        let told = volume.versions.clone();
        Versions {
            head: Cell::new(told.version),
            view: RefCell::new(told.view.clone()),
            keep: RefCell::new(Rc::new(keep(&told))),
            told: RefCell::new(Rc::new(told)),
            progress: Cell::new(1),
        }
    }

    /// Takes over what the meta server tells now: it was checked, and is newer.
    pub fn follow(&self, versions: VolumeVersions) {
        self.head.set(versions.version);
        self.view.replace(versions.view.clone());
        self.keep.replace(Rc::new(keep(&versions)));
        self.told.replace(Rc::new(versions));
    }

    /// Moves while snapshots are completed, entries dropped, or ancestors' blocks copied; 0 while there is nothing to
    /// do.
    pub fn progress(&self) -> u64 {
        let told = self.told.borrow();
        let is_busy =
            told.pending.is_some() || told.prune || told.flatten || told.cold.as_ref().is_some_and(|cold| cold.pass);
        if is_busy { self.progress.get() } else { 0 }
    }

    pub fn advance(&self, by: u64) {
        self.progress.set(self.progress.get() + by);
    }

    /// The version at which writes are made.
    pub fn head(&self) -> Version {
        self.head.get()
    }

    /// What the head sees.
    pub fn head_view(&self) -> View {
        self.view.borrow().clone()
    }

    /// What live views read.
    pub fn keep(&self) -> Rc<Keep> {
        self.keep.borrow().clone()
    }

    /// As the meta server told them last.
    pub fn told(&self) -> Rc<VolumeVersions> {
        self.told.borrow().clone()
    }
}

/// Everything that is read by the head or a snapshot.
fn keep(versions: &VolumeVersions) -> Keep {
    Keep::new(&live_views(versions))
}

/// The views that are to be kept.
pub fn live_views(versions: &VolumeVersions) -> Vec<View> {
    let mut views = versions.snapshots.clone();
    views.push(versions.view.clone());
    views
}

/// Whether a snapshot may have been deleted since `before`. The gateway can miss updates, so each version that the head
/// has left since then counts as a snapshot.
pub fn has_deletions(before: &VolumeVersions, now: &VolumeVersions) -> bool {
    let frozen = now.version.0.saturating_sub(before.version.0) as usize;
    let frozen = if crate::mutant!("the deletion of an unseen snapshot is not recorded") { 0 } else { frozen };
    now.snapshots.len() < before.snapshots.len() + frozen
}

/// Whether versions, as the meta server described them, can be followed.
pub fn check_versions(versions: &VolumeVersions) -> Result<(), Invalid> {
    let views = || versions.snapshots.iter().chain([&versions.view]);
    let is_frozen = |v: &View| v.version < versions.version;
    let is_of_head = versions.version >= Version::FIRST && versions.view.version == versions.version;
    Invalid::unless(is_of_head, "the head's view is of another version")?;
    let are_usable = views().all(View::is_valid) && versions.snapshots.iter().all(is_frozen);
    Invalid::unless(are_usable, "a snapshot's view is unusable")?;
    Invalid::unless(versions.hold.is_none_or(|v| v < versions.version), "the head would be held back")?;
    Invalid::unless(versions.snapshots.len() < levee_proto::wire::MAX_KEEP, "it has too many snapshots")
}
