//! How a caller wants to use a volume.

use crate::limits::{MIN_EXT4_SIZE, MIN_XFS_SIZE};
use crate::parameters::{ISCSI, MODE, Map, VHOST_USER};
use crate::request::missing;
use crate::v1::VolumeCapability;
use crate::v1::volume_capability::{AccessType, access_mode::Mode};
use levee_mount::{FileSystem, Options};
use serde::{Deserialize, Serialize};
use tonic::{Code, Result, Status};

/// What a pod finds at its path.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Kind {
    FileSystem,
    Block,
    Socket,
}

pub struct Capability {
    pub kind: Kind,
    pub options: Options,
    /// Several pods of one node may use the volume.
    pub is_shared: bool,
    /// Several nodes may use the device. Without iSCSI, the first write of a second node takes the volume over.
    pub is_multi_node: bool,
    /// The device is that of an iSCSI session.
    pub is_iscsi: bool,
}

impl Capability {
    /// The code for what is well-formed but `unsupported` differs between calls.
    pub fn parse(given: Option<&VolumeCapability>, context: &Map, unsupported: Code) -> Result<Capability> {
        let Some(VolumeCapability { access_type: Some(access), access_mode: Some(mode) }) = given else {
            return Err(missing("volume_capability, with access_type and access_mode"));
        };
        let refuse = |why: &str| Status::new(unsupported, why);
        let is_multi_node = mode.mode() == Mode::MultiNodeMultiWriter && matches!(access, AccessType::Block(_));
        let (read_only, is_shared) = match mode.mode() {
            _ if is_multi_node => (false, true),
            Mode::SingleNodeWriter | Mode::SingleNodeSingleWriter => (false, false),
            Mode::SingleNodeMultiWriter => (false, true),
            Mode::SingleNodeReaderOnly => (true, false),
            _ => {
                return Err(refuse(
                    "one node at a time can write to a volume: ask for ReadWriteOnce or ReadWriteOncePod, or for \
                     ReadWriteMany with the volume mode Block to migrate a virtual machine or, in the mode iscsi, to \
                     share a disk",
                ));
            }
        };
        let is_socket = context.get(MODE).is_some_and(|mode| mode == VHOST_USER);
        let is_iscsi = context.get(MODE).is_some_and(|mode| mode == ISCSI);
        if is_iscsi && (read_only || !matches!(access, AccessType::Block(_))) {
            return Err(refuse("the mode iscsi needs a writable claim of the mode Block"));
        }
        let mut options = Options { read_only, ..Options::default() };
        let kind = match access {
            AccessType::Mount(_) if is_socket && !read_only => Kind::Socket,
            _ if is_socket => return Err(refuse("the mode vhost-user needs a writable claim of the mode Filesystem")),
            AccessType::Block(_) => Kind::Block,
            AccessType::Mount(mount) => {
                if !mount.fs_type.is_empty() {
                    options.file_system =
                        Some(mount.fs_type.parse().map_err(|_| refuse("fs_type must be ext4 or xfs"))?);
                }
                options.flags.clone_from(&mount.mount_flags);
                Kind::FileSystem
            }
        };
        Ok(Capability { kind, options, is_shared, is_multi_node, is_iscsi })
    }

    /// Checks all of them, and returns the smallest size that suits them.
    pub fn check_all(given: &[VolumeCapability], context: &Map, unsupported: Code) -> Result<u64> {
        if given.is_empty() {
            return Err(missing("volume_capabilities"));
        }
        let size = |one| Capability::parse(Some(one), context, unsupported).map(|parsed| parsed.least_size());
        given.iter().try_fold(0, |least, one| Ok(size(one)?.max(least)))
    }

    fn least_size(&self) -> u64 {
        match (self.kind, self.options.file_system.unwrap_or_default()) {
            (Kind::FileSystem, FileSystem::Ext4) => MIN_EXT4_SIZE,
            (Kind::FileSystem, FileSystem::Xfs) => MIN_XFS_SIZE,
            _ => 0,
        }
    }
}
