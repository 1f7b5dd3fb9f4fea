//! Versions of the link protocol, and how the two ends of a link agree on one.
//!
//! An extension of the hello offers a range of versions, and the same extension of the response names the chosen one.
//! The hello and its response keep their layout in all versions, so that a peer that is too old can be told so.

use super::limits::PROTO_VERSION;
use std::fmt;

/// An inclusive range of protocol versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub oldest: u16,
    pub newest: u16,
}

impl Versions {
    /// The versions that this build speaks.
    pub const SUPPORTED: Versions = Versions::only(PROTO_VERSION);
    /// Those of a peer that sends no extension.
    pub const IMPLIED: Versions = Versions::only(2);

    pub const fn only(version: u16) -> Versions {
        Versions { oldest: version, newest: version }
    }

    /// The newest version that both ends speak.
    pub fn agree(self, peer: Versions) -> Result<u16, VersionMismatch> {
        let newest = self.newest.min(peer.newest);
        if newest >= self.oldest.max(peer.oldest) { Ok(newest) } else { Err(VersionMismatch { own: self, peer }) }
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.oldest == self.newest {
            true => write!(f, "{}", self.oldest),
            false => write!(f, "{} to {}", self.oldest, self.newest),
        }
    }
}

/// The two ends of a link have no version in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersionMismatch {
    own: Versions,
    peer: Versions,
}

/// Both ends log this text, so it does not say which of them is the newer one.
impl fmt::Display for VersionMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { own, peer } = self;
        let (older, newer) = if own.newest < peer.oldest { (own, peer) } else { (peer, own) };
        write!(
            f,
            "version mismatch: one daemon speaks link protocol {older}, and the other's messages are written by a \
             newer Levee (protocol {newer}): upgrade the older one"
        )
    }
}
