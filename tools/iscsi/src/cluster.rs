//! What the target needs from the cluster.

use levee_export::nbd::{Answer, Marks};
use levee_export::{Command, Disk, Outcome};
use levee_proto::VolumeId;
use levee_proto::api::{ExportedVolume, InitiatorAccess, Reservations};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::rc::Rc;
use tokio::sync::oneshot;

/// Who may log in to what.
#[derive(Clone, Default)]
pub struct Directory {
    /// By the names of their targets.
    pub volumes: Rc<HashMap<String, ExportedVolume>>,
    /// The addresses of each target, this one's first. The first address of a target stands for it.
    pub portals: Vec<Vec<String>>,
}

impl Directory {
    pub fn access(&self, target: &str, initiator: &str) -> Option<&InitiatorAccess> {
        self.volumes.get(target)?.initiators.iter().find(|access| access.name == initiator)
    }

    /// The address of another target on the network of `local`, which is the one with the longest common prefix.
    pub fn nearest<'a>(&'a self, portal: &'a str, local: IpAddr) -> &'a str {
        let bits = |ip: IpAddr| match ip {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().to_bits(),
            IpAddr::V6(ip) => ip.to_bits(),
        };
        let distance = |address: &&String| {
            address
                .parse::<SocketAddr>()
                .map_or(u32::MAX, |it| u128::BITS - (bits(it.ip()) ^ bits(local)).leading_zeros())
        };
        let addresses = self.portals.iter().find(|addresses| addresses[0] == portal);
        addresses.and_then(|addresses| addresses.iter().min_by_key(distance)).map_or(portal, String::as_str)
    }

    /// The targets that an initiator may use, in order of their names.
    pub fn targets_of(&self, initiator: &str) -> Vec<&str> {
        let mut names: Vec<_> = self.volumes.keys().filter(|name| self.access(name, initiator).is_some()).collect();
        names.sort();
        names.into_iter().map(String::as_str).collect()
    }
}

pub trait Cluster {
    fn directory(&self) -> Rc<Directory>;

    /// Whether the last attempt to fetch the directory has failed.
    fn is_cut_off(&self) -> bool;

    /// Waits briefly for a directory that is newer than the call. Strangers cause this, so calls must share requests.
    fn refresh(&self) -> Answer<'_, ()>;

    /// The address of another target that is to serve the volume, if that is known. It claims nothing, because
    /// unauthenticated clients cause it.
    fn locate<'a>(&'a self, volume: &'a ExportedVolume) -> Answer<'a, Option<String>>;

    /// The address of another target that responds, for a volume that this one cannot serve.
    fn substitute(&self, volume: VolumeId) -> Answer<'_, Option<String>>;

    /// Claims the volume, unless another target is to serve it.
    fn open<'a>(&'a self, volume: &'a ExportedVolume) -> Answer<'a, Placement>;
}

pub enum Placement {
    Here(Claim),
    /// With the address of that target.
    Elsewhere(String),
}

pub struct Claim {
    pub medium: Rc<dyn Medium>,
    pub tenure: Rc<dyn Tenure>,
    /// As they were when the volume was claimed.
    pub reservations: Reservations,
}

/// This target's hold on a volume.
pub trait Tenure {
    /// Is called often, to compare the tenure with the last directory. An error means that the volume is lost.
    fn review(&self) -> anyhow::Result<()>;

    /// Succeeds if the tenure has lasted until after the call.
    fn confirm(&self) -> Answer<'_, ()>;

    /// Waits until the outcome is known. An error means that the volume is lost.
    fn commit<'a>(&'a self, reservations: &'a Reservations) -> Answer<'a, ()>;

    /// Where the volume holds data, in a part of any length that begins at `offset`.
    fn data(&self, offset: u64) -> Answer<'_, Marks>;

    /// Ends the tenure.
    fn release(&self) -> Answer<'_, ()>;
}

/// The blocks of a volume. Its reads are confirmed, and its flush waits until earlier gateways are fenced.
pub trait Medium {
    /// Bytes.
    fn size(&self) -> u64;

    /// The response comes when the command can have no further effect, or when the medium is closed.
    fn submit(&self, command: Command) -> oneshot::Receiver<Outcome>;

    /// Completes when it has failed.
    fn failed(&self) -> Pin<Box<dyn Future<Output = ()> + '_>>;

    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + '_>>;
}

impl Medium for Disk {
    fn size(&self) -> u64 {
        Disk::size(self)
    }

    fn submit(&self, command: Command) -> oneshot::Receiver<Outcome> {
        let (done, outcome) = oneshot::channel();
        Disk::submit(self, command, move |outcome| drop(done.send(outcome)));
        outcome
    }

    fn failed(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(self.ended())
    }

    fn close(&self) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        Box::pin(Disk::close(self))
    }
}
