//! Snapshots, as far as the volume's gateway makes them: it follows the volume's versions, has replicas sealed, and
//! holds answers back while the volumes of a group move together. It also tells where versions differ, and how much
//! each takes up.

mod data_map;
mod diff;
mod hold;
mod packed;
mod report_hold;
mod seal;
mod usage;

pub use usage::NotCounted;

use super::clones::Ancestors;
use super::cluster::{Accomplished, Cluster};
use super::packs::Packs;
use super::peers::Peers;
use super::volume::{Invalid, Volume, check_copies, check_versions, has_deletions};
use crate::ports::Runtime;
use hold::Hold;
use levee_proto::api::VolumeVersions;
use std::rc::Rc;
use tracing::{debug, warn};

pub struct Snapshots<R: Runtime, C: Cluster> {
    volume: Rc<Volume<R>>,
    peers: Rc<Peers<R, C>>,
    packs: Rc<Packs<R, C>>,
    ancestors: Rc<Ancestors<R, C>>,
    pub hold: Hold,
}

impl<R: Runtime, C: Cluster> Snapshots<R, C> {
    pub fn new(
        volume: Rc<Volume<R>>,
        peers: Rc<Peers<R, C>>,
        packs: Rc<Packs<R, C>>,
        ancestors: Rc<Ancestors<R, C>>,
    ) -> Rc<Snapshots<R, C>> {
        Rc::new(Snapshots { volume, peers, packs, ancestors, hold: Hold::default() })
    }

    /// See [`crate::gateway::Gateway::set_versions`].
    pub fn follow(self: &Rc<Self>, versions: VolumeVersions) -> Result<(), Invalid> {
        check_versions(&versions)?;
        check_copies(&self.volume.opened, &versions)?;
        let known = &self.volume.versions;
        if versions.number <= known.told().number {
            return Ok(());
        }
        if versions.epoch != self.volume.epoch() {
            self.peers.depose(&format!("a newer gateway exists: the volume is at epoch {}", versions.epoch));
            return Ok(());
        }
        if versions.view.hidden != known.head_view().hidden {
            self.peers.depose("the volume was detached and rolled back");
            return Ok(());
        }
        if versions.version < known.head() {
            return Err(Invalid(format!("version {} is below {}, at which it writes", versions.version, known.head())));
        }
        if versions.version > known.head() {
            debug!(volume = %self.volume.name(), "writes at version {} from now on", versions.version);
        }
        let (hold, is_deletion) = (versions.hold, has_deletions(&known.told(), &versions));
        let copies = self.volume.copies();
        self.volume.suspects.follow(versions.scrub.as_deref(), &self.volume.chunks);
        known.follow(versions);
        if self.volume.copies() != copies {
            crate::reached!("gateway followed a change of copies");
        }
        if is_deletion {
            self.peers.broadcast_history();
        }
        self.follow_hold(hold);
        self.volume.changed.notify();
        Ok(())
    }

    /// Tells the meta server what was done, until it has heard; and follows what it says then.
    pub async fn accomplished(self: &Rc<Self>, what: Accomplished) {
        let Some(versions) = self.peers.accomplished(what).await else { return };
        debug!(volume = %self.volume.name(), "{what:?}");
        if let Err(why) = self.follow(versions) {
            warn!(volume = %self.volume.name(), "the meta server's versions are refused: {why}");
        }
        self.volume.versions.advance(1);
    }
}
