//! Packs: cold chunks that are compressed and erasure-coded.
//!
//! A pack is an immutable image of a chunk, in data and parity *fragments* on distinct nodes. An empty *successor*
//! replaces the chunk, and takes new writes. See `docs/internals/packs.md`.

use super::DiskClass;
use crate::ids::{ChunkId, ConfigNo, DiskId, Epoch, NodeId, ReplicaId, Version};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use utoipa::ToSchema;

pub const DATA_FRAGMENTS: RangeInclusive<u8> = 2..=8;
/// One parity fragment is for clusters of three nodes, and has to be asked for explicitly.
pub const PARITY_FRAGMENTS: RangeInclusive<u8> = 1..=3;
pub const DEFAULT_COLD_AFTER_S: u64 = 3600;
pub const MAX_COLD_AFTER_S: u64 = 366 * 24 * 3600;

/// How many data and parity fragments a pack has. It can be read from any `data` of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PackCode {
    /// 2 to 8.
    pub data: u8,
    /// 1 to 3.
    pub parity: u8,
}

impl PackCode {
    pub fn is_valid(self) -> bool {
        DATA_FRAGMENTS.contains(&self.data) && PARITY_FRAGMENTS.contains(&self.parity)
    }

    /// The number of fragments.
    pub fn width(self) -> u8 {
        self.data.saturating_add(self.parity)
    }
}

impl fmt::Display for PackCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
}

impl FromStr for PackCode {
    type Err = String;

    fn from_str(text: &str) -> Result<PackCode, String> {
        let parsed = text.split_once('+').and_then(|(data, parity)| data.parse().ok().zip(parity.parse().ok()));
        let code = parsed.map(|(data, parity)| PackCode { data, parity }).filter(|code| code.is_valid());
        code.ok_or_else(|| "a code is K+P, such as 4+2, with 2 to 8 data and 1 to 3 parity fragments".into())
    }
}

/// When and how the chunks of a volume are packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ColdPolicy {
    pub code: PackCode,
    /// A chunk is packed when it has received less than 1 MiB for so many seconds.
    #[serde(default = "default_after_s")]
    pub after_s: u64,
    /// The disks for packs; absent: the volume's class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<DiskClass>,
    /// Often-read packs move back to SSDs, and may take so many bytes there.
    #[serde(default)]
    pub hot_bytes: u64,
    /// Allows a code with one parity fragment, which loses data if a second disk fails during a repair.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub single_parity: bool,
}

fn default_after_s() -> u64 {
    DEFAULT_COLD_AFTER_S
}

/// Sets or removes a volume's own policy. Without one, that of its type applies. Existing packs stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetColdPolicy {
    #[serde(default)]
    pub policy: Option<ColdPolicy>,
}

/// A volume's policy and packs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ColdInfo {
    /// The policy in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<ColdPolicy>,
    /// The policy is that of the volume's type.
    #[serde(default)]
    pub from_type: bool,
    /// A pass over all chunks has been requested, and is not complete.
    #[serde(default)]
    pub packing: bool,
    pub packs: u32,
    /// The most fragments that one of them has.
    #[serde(default)]
    pub max_fragments: u8,
    /// The data in the packs, before compression.
    pub data_bytes: u64,
    /// What all their fragments take on the disks.
    pub disk_bytes: u64,
    /// Why the last pass has left a chunk unpacked. It is cleared by the next pack, pass or policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

impl ColdInfo {
    /// What so many copies of the packs' data would take.
    pub fn replicated_bytes(&self, copies: u8) -> u64 {
        self.data_bytes.saturating_mul(copies.into())
    }
}

/// What a gateway needs to know to pack its volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ColdOrders {
    /// Absent: no further chunks are packed, and existing packs are maintained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<ColdPolicy>,
    /// The class of disks for packs that are not hot; absent: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<DiskClass>,
    /// All chunks count as cold until [`PackStep::EndPass`].
    #[serde(default)]
    pub pass: bool,
    /// An operator has requested the pass, so it merges every pack that holds any dead data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub frees_all: bool,
    /// The index of a chunk for which fragments are reserved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reserved: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PackInfo {
    /// The chunk id of all its fragments. The successor has the next one.
    pub id: ChunkId,
    pub code: PackCode,
    /// The volume's version when it was committed. The successor has no entry below it.
    pub version: Version,
    /// Blocks of data in it, and the blocks of each fragment. Both are 0 if a recovery has found it.
    pub data_blocks: u32,
    pub fragment_blocks: u32,
    /// In the order of their numbers. Some are missing only after a recovery.
    pub fragments: Vec<FragmentInfo>,
}

impl PackInfo {
    pub fn successor(&self) -> ChunkId {
        ChunkId(self.id.0.saturating_add(1))
    }

    /// Whether the code is valid, and the fragments have distinct numbers of it and distinct disks.
    pub fn is_valid(&self) -> bool {
        let all = &self.fragments;
        self.code.is_valid()
            && all.is_sorted_by(|a, b| a.number < b.number)
            && all.last().is_some_and(|last| last.number < self.code.width())
            && all.iter().enumerate().all(|(at, one)| all[..at].iter().all(|other| other.disk != one.disk))
    }

    pub fn fragment(&self, number: u8) -> Option<&FragmentInfo> {
        self.fragments.iter().find(|fragment| fragment.number == number)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FragmentInfo {
    /// Data fragments come first.
    pub number: u8,
    pub replica: ReplicaId,
    pub node: NodeId,
    pub disk: DiskId,
    /// The disk's class when the fragment was placed.
    pub class: DiskClass,
}

/// What a fragment is to its pack. A fragment's replica stores it as its config number, so that a recovery of the meta
/// servers finds the pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FragmentRole {
    pub code: PackCode,
    pub number: u8,
}

impl FragmentRole {
    const MARK: u8 = 0x80;

    pub fn config(self) -> ConfigNo {
        ConfigNo(u32::from_be_bytes([Self::MARK, self.code.data, self.code.parity, self.number]))
    }

    /// `None` for the replica of a chunk.
    pub fn of(config: ConfigNo) -> Option<FragmentRole> {
        let [mark, data, parity, number] = config.0.to_be_bytes();
        let code = PackCode { data, parity };
        (mark == Self::MARK && code.is_valid() && number < code.width()).then_some(FragmentRole { code, number })
    }
}

/// A gateway's request about packs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangePack {
    /// Refused unless it is the volume's current epoch.
    pub epoch: Epoch,
    pub step: PackStep,
}

/// A volume has at most one reservation of fragments. Every step but the end of a pass uses or drops it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PackStep {
    /// Reserves all fragments of a pack for the chunk at `index`.
    Begin { index: u32, chunk: ChunkId, code: PackCode, class: Option<DiskClass> },
    /// All fragments are sealed: replaces the chunk and its older pack. `config` is the chunk's, and `number` that of
    /// the versions which the gateway follows.
    Commit { index: u32, pack: ChunkId, config: ConfigNo, number: u64, data_blocks: u32, fragment_blocks: u32 },
    /// Reserves another place for one fragment.
    BeginMove { index: u32, pack: ChunkId, fragment: u8, class: Option<DiskClass> },
    /// That fragment is sealed: it replaces the old one.
    CommitMove {
        index: u32,
        replica: ReplicaId,
        /// It lacks blocks that the old one may have, which is therefore retired even if its disk has returned.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keeps_old: bool,
    },
    /// Drops the reservation.
    Abort,
    /// The pass that the versions with this number asked for is complete.
    EndPass { number: u64 },
    /// That pass has ended, but a chunk could not be packed or repaired.
    FailPass { number: u64, problem: String },
}

/// What a gateway reports about its volume's packs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct PackReport {
    /// Packs with a fragment that is unreachable, damaged or missing.
    pub degraded: u32,
    /// Of these: packs with fewer sound fragments than data fragments.
    pub unreadable: u32,
    /// Often-read packs that are kept on SSDs.
    pub hot: u32,
    /// Packs that were committed since the volume was opened, merges included.
    pub committed: u64,
    /// Reads that were decoded from other fragments since then.
    pub degraded_reads: u64,
    /// Why a chunk could not be packed, or a fragment not be rebuilt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_parsed_within_their_bounds() {
        assert_eq!("4+2".parse(), Ok(PackCode { data: 4, parity: 2 }));
        for wrong in ["", "4", "4+", "1+2", "9+2", "4+0", "4+4", "4+2+1", "256+2"] {
            assert!(wrong.parse::<PackCode>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn config_numbers_tell_fragments_from_successors_and_chunks() {
        let role = FragmentRole { code: PackCode { data: 8, parity: 3 }, number: 10 };
        assert_eq!(role.config(), ConfigNo(0x8008_030a));
        assert_eq!(FragmentRole::of(role.config()), Some(role));
        assert!(!role.config().is_of_successor());
        assert_eq!(ConfigNo::FIRST_OF_SUCCESSOR, ConfigNo(0x4000_0001));
        for other in [1, 0x4000_0001, 0x8008_030b, 0x8009_0200, u32::MAX] {
            assert_eq!(FragmentRole::of(ConfigNo(other)), None);
        }
    }
}
