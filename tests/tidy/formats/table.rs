//! The formats, and the definitions from which each is followed.

use Root::{Binary, Named};
use Version::{Constant, Fixed};

pub struct Format {
    pub name: &'static str,
    pub version: Version,
    /// The newest version that a release has, or 0. Its listing cannot be recorded again. Raise it with each release.
    pub released: u32,
    pub roots: &'static [Root],
}

pub enum Version {
    /// A file, and a constant in it.
    Constant(&'static str, &'static str),
    /// The code has the version only as part of a string.
    Fixed(u32),
}

pub enum Root {
    /// A file, and types, constants, functions or inline modules in it.
    Named(&'static str, &'static [&'static str]),
    /// Every type below this directory that derives a trait of zerocopy.
    Binary(&'static str),
}

/// A format whose roots and constant `FORMAT` are in one file.
macro_rules! in_file {
    ($name:literal, released: $released:literal, $path:literal, $roots:expr) => {
        Format { name: $name, version: Constant($path, "FORMAT"), released: $released, roots: &[Named($path, &$roots)] }
    };
}

pub const FORMATS: &[Format] = &[
    Format {
        name: "disk",
        version: Constant("dataplane/core/src/store/superblock.rs", "FORMAT_VERSION"),
        released: 3,
        roots: &[
            Binary("dataplane/core/src/store/"),
            Named("dataplane/core/src/store/superblock.rs", &["MAGIC", "POWER_SAFE_CACHE", "HAS_GROWN"]),
            Named("dataplane/core/src/store/root.rs", &["MAGIC", "LOG_GAP", "HAS_LIST"]),
            Named("dataplane/core/src/store/segment_list.rs", &["MAGIC", "VERSION"]),
            Named("dataplane/core/src/store/limits.rs", &["LIST_OFFSET", "MAX_EXTENSIONS"]),
            Named("common/format/src/partition.rs", &["TYPE", "START"]),
            Named("dataplane/core/src/store/layout.rs", &["SegmentUse", "SEGMENT_MAGIC", "BATCH_MAGIC", "PIECE_MAGIC"]),
            Named("dataplane/core/src/store/record.rs", &["kind", "BORN_DAMAGED"]),
            Named("dataplane/core/src/store/pieces.rs", &["FENCES", "DIRECTORY", "ENTRIES", "SEALS", "SEGMENTS"]),
            Named("dataplane/core/src/store/pieces.rs", &["HISTORIES", "INDEX_SHIFT"]),
            Named("dataplane/core/src/store/pieces.rs", &["DAMAGED", "MORE_FOLLOWS", "CONTINUES"]),
            Named("dataplane/core/src/store/packed.rs", &["SKIPS", "OTHER_VERSION"]),
            Named("dataplane/core/src/store/limits.rs", &["SHARDS_START", "ROOT_AREA", "SECOND_ROOT", "PAGE_SLOTS"]),
            Named("common/proto/src/units.rs", &["BLOCK_SIZE", "CHUNK_SIZE"]),
            Named("common/proto/src/wire/codes.rs", &["BlockKind"]),
        ],
    },
    Format {
        name: "pack",
        version: Fixed(1),
        released: 1,
        roots: &[
            Binary("dataplane/core/src/pack/"),
            Named("dataplane/core/src/pack/header.rs", &["MAGIC"]),
            Named("dataplane/core/src/pack/layout.rs", &["CELL_BLOCKS"]),
            Named("dataplane/core/src/pack/frame.rs", &["FRAME_BLOCKS", "TAG"]),
            Named("dataplane/core/src/pack/index.rs", &["MAX_RUN"]),
        ],
    },
    Format {
        name: "link",
        version: Constant("common/proto/src/wire/limits.rs", "PROTO_VERSION"),
        released: 4,
        roots: &[
            Binary("common/proto/src/wire/"),
            Binary("rdma/src/"),
            Named("common/proto/src/wire/limits.rs", &["MAGIC"]),
            Named("common/proto/src/wire/request.rs", &["Request", "kind"]),
            Named("common/proto/src/wire/reply.rs", &["Reply"]),
            Named("common/proto/src/wire/codes.rs", &["Status"]),
            Named("rdma/src/verbs/cm.rs", &["Setup"]),
        ],
    },
    Format {
        name: "meta",
        version: Constant("metaserver/state/src/machine/level.rs", "LEVEL"),
        released: 14,
        roots: &[
            Named("metaserver/src/raft/batch.rs", &["Batch"]),
            Named(
                "metaserver/src/raft/messages.rs",
                &["AppendResponse", "Canvass", "PieceError", "PieceResponse", "SnapshotPiece"],
            ),
            Named("common/proto/src/api/members.rs", &["Hello"]),
            Named("metaserver/state/src/machine/state_file.rs", &["Read", "FORMAT"]),
        ],
    },
    Format {
        name: "meta-database",
        version: Constant("metaserver/src/raft/database.rs", "FORMAT_NOW"),
        released: 1,
        roots: &[
            Named("metaserver/src/raft/database.rs", &["LOG", "META", "VOTE", "PURGED", "SNAPSHOT_META", "SNAPSHOT"]),
            Named("metaserver/src/raft/database.rs", &["FORMAT", "MEMBER", "FOLDER"]),
            Named("metaserver/src/raft/types.rs", &["LogId", "Membership", "Meta"]),
        ],
    },
    in_file!("meta-snapshot", released: 1, "metaserver/src/raft/snapshot_file.rs", ["MAGIC", "TRAILER"]),
    in_file!("meta-backup", released: 1, "common/proto/src/meta_backup.rs", ["MAGIC", "RawOrigin"]),
    in_file!("credentials", released: 1, "common/trust/src/credentials.rs", ["Credentials"]),
    in_file!("token", released: 1, "common/trust/src/token.rs", ["Token", "PREFIX"]),
    Format {
        name: "grant",
        version: Fixed(1),
        released: 1,
        roots: &[
            Named("common/trust/src/grants.rs", &["signed_bytes"]),
            Named("common/proto/src/api/grants.rs", &["Grant"]),
        ],
    },
    in_file!("known-disks", released: 1, "dataplane/src/disks/known.rs", ["KnownDisk"]),
    in_file!("known-meta-servers", released: 1, "dataplane/src/control/members.rs", ["Remembered"]),
    Format {
        name: "in-flight",
        version: Constant("vhost/src/inflight.rs", "VERSION"),
        released: 1,
        roots: &[
            Binary("vhost/src/"),
            Named("vhost/src/inflight.rs", &["ALIGNMENT", "HEADER_LEN", "ENTRY_LEN", "VERSION_AT", "DESC_NUM_AT"]),
            Named("vhost/src/inflight.rs", &["LAST_BATCH_HEAD_AT", "USED_IDX_AT", "ENTRY_NEXT_AT", "ENTRY_COUNTER_AT"]),
            Named("vhost/src/inflight.rs", &["TRAILER_LEN", "TRAILER_MAGIC", "ENTRIES_AT", "CONTENT_AT"]),
            Named("vhost/src/inflight.rs", &["IDENTITY_LEN", "SEEN_AT"]),
        ],
    },
    in_file!("backup-repository", released: 2, "common/backup/src/description.rs", ["Description", "KIND"]),
    Format {
        name: "backup-manifest",
        version: Constant("common/backup/src/manifest.rs", "FORMAT"),
        released: 2,
        roots: &[
            Named("common/backup/src/manifest.rs", &["Backup"]),
            Named("common/backup/src/map.rs", &["Map"]),
            Named("common/backup/src/limits.rs", &["BLOCK", "REGION", "MAP_REGIONS", "FRAME"]),
            Named("common/backup/src/frames.rs", &["MAGIC", "TABLE_ROW"]),
            Named("common/backup/src/document.rs", &["FIELD"]),
            Named("common/backup/src/pins.rs", &["Renewal"]),
            Named("tools/cli/src/commands/backup/settings.rs", &["Settings"]),
        ],
    },
    in_file!("backup-catalog", released: 1, "common/backup/src/catalog.rs", ["Catalog", "Entry"]),
    in_file!("backup-garbage", released: 1, "common/backup/src/clean.rs", ["Garbage"]),
    in_file!("backup-lock", released: 1, "common/backup/src/users.rs", ["Mark"]),
    in_file!("diff-stream", released: 1, "tools/host/src/transfer/stream.rs", ["MAGIC", "Header", "Record", "RECORD"]),
    Format {
        name: "pack-index-copies",
        version: Fixed(1),
        released: 1,
        roots: &[Named("dataplane/core/src/pack/header.rs", &["HAS_INDEX_COPIES"])],
    },
    Format {
        name: "replication",
        version: Constant("tools/replication/src/messages.rs", "FORMAT"),
        released: 2,
        roots: &[
            Named("tools/replication/src/messages.rs", &["Message"]),
            Named("tools/services/src/replicator/link.rs", &["MAGIC", "HEADER"]),
        ],
    },
    in_file!("cluster-file", released: 1, "tools/cli/src/local/layout.rs", ["ClusterFile", "KIND"]),
    in_file!("pid-file", released: 1, "tools/cli/src/local/process.rs", ["Identity"]),
    in_file!("login", released: 1, "tools/cli/src/login/profile.rs", ["Profile"]),
    in_file!("map-record", released: 1, "tools/services/src/map/record.rs", ["Record"]),
    in_file!("csi-record", released: 2, "tools/csi/src/record.rs", ["Record"]),
];

/// `(file, type, why)`: what looks like stored data, but is not a format of Levee's. `*` stands for the whole file.
pub const NOT_STORED: &[(&str, &str, &str)] = &[
    ("common/test-support/src/progress.rs", "*", "only the same program reads it"),
    ("tools/cli/src/commands/initiators.rs", "*", "prints JSON, and saves only a secret as plain text"),
    ("tools/export/src/device/ublk.rs", "*", "structures of the kernel"),
    ("tools/export/src/device/ublk_queue.rs", "*", "structures of the kernel"),
];
