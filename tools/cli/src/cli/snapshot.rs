//! The grammar of `levee snapshot`.

use super::{Listing, Marks, Measure, Place};
use crate::values;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use levee_proto::api::SnapshotName;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Subcommand)]
pub enum Snapshot {
    /// Take snapshots of volumes, attached or not
    #[command(after_help = "\
The snapshot holds every write acknowledged before the command started. Snapshots of several volumes are taken at one \
point in time, all or none.

With --freeze, file systems are thawed in any case, even if the command is killed, and at the latest after --timeout. \
A guest needs the QEMU guest agent, which is found from QEMU's command line; for a guest that uses iSCSI or NBD, give \
--agent or --domain. LIBVIRT_DEFAULT_URI selects the libvirt.

Examples:
  levee snapshot create vm1@before-upgrade
  levee snapshot create vm1@monday vm2@monday
  levee snapshot create vm1@monday --freeze
  levee volume create vm2 --from vm1@monday     a clone of it")]
    Create {
        /// Volume, and name of its new snapshot
        #[arg(value_name = "VOLUME@NAME", required = true, value_parser = values::snapshot)]
        names: Vec<SnapshotName>,
        /// How long to wait until the snapshot is complete on enough copies
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s")]
        timeout: Duration,
        #[command(flatten)]
        freeze: Freeze,
        #[command(flatten)]
        marks: Marks,
    },
    /// List the snapshots of a volume, or of all volumes
    #[command(after_help = "\
With a volume, EXCLUSIVE is the space, per copy, that deleting the snapshot frees; `-` if the volume is detached or \
its node is unreachable.

Examples:
  levee snapshot list
  levee snapshot list vm1 --json
  levee snapshot list vm1 --measure     also while the volume is detached")]
    #[command(visible_alias = "ls")]
    List {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        volume: Option<String>,
        #[command(flatten)]
        measure: Measure,
        #[command(flatten)]
        how: Listing,
    },
    /// List the ranges of a volume written between two snapshots, or since one
    #[command(after_help = "\
Prints the offset and length of each range, in bytes. Everything else is identical. A range is listed even if it \
was overwritten with the same data. A detached volume is attached during the comparison.

Examples:
  levee snapshot diff vm1@monday vm1@tuesday
  levee snapshot diff vm1@monday vm1            since monday")]
    Diff {
        /// Volume and name of the older snapshot
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        from: SnapshotName,
        /// Newer snapshot of the volume, or the volume itself
        #[arg(value_name = "VOLUME[@NAME]", value_parser = values::moment)]
        to: values::Moment,
        /// How long to wait until the volume is served
        #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s")]
        timeout: Duration,
    },
    /// Write the changes between two snapshots to standard output, for `import-diff` in another cluster
    #[command(after_help = "\
With one snapshot, all of its data is written. Run this on a machine with a storage daemon.

Examples:
  levee snapshot export-diff vm1@monday | ssh other levee snapshot import-diff vm1
  levee snapshot export-diff vm1@monday vm1@tuesday | ssh other levee snapshot import-diff vm1")]
    ExportDiff {
        /// Volume and names of the snapshots, the older one first
        #[arg(value_name = "VOLUME@NAME", required = true, num_args = 1..=2, value_parser = values::snapshot)]
        names: Vec<SnapshotName>,
        /// Leave out data before this offset; after an interruption, `import-diff` says where to resume
        #[arg(long, value_name = "BYTES", default_value_t = 0)]
        after: u64,
        #[command(flatten)]
        place: Place,
    },
    /// Apply the output of `export-diff`, from standard input, to a volume
    #[command(after_help = "\
The volume must be detached, and unchanged since the older snapshot of the stream was imported. A stream of a \
single snapshot needs a new volume of the same size. At the end, the newer snapshot is created on the volume.

Example:
  levee volume create vm1 --size 10G
  levee snapshot import-diff vm1 <monday")]
    ImportDiff {
        /// Name of the volume
        #[arg(value_parser = values::volume)]
        volume: String,
        /// Accept the volume's snapshot with the name of the stream's older one, even if it is not a copy of that one
        #[arg(long)]
        trust_base: bool,
        #[command(flatten)]
        place: Place,
    },
    /// Delete snapshots; data that others share is kept
    #[command(after_help = "\
A snapshot with clones stays in the state `deleting` until its last clone is purged or flattened. Snapshots do not \
go to the trash.

Examples:
  levee snapshot delete vm1@monday
  levee snapshot delete vm1@monday vm2@monday")]
    Delete {
        /// Volume and name of the snapshot
        #[arg(value_name = "VOLUME@NAME", required = true, value_parser = values::snapshot)]
        names: Vec<SnapshotName>,
    },
    /// Set or remove labels of a snapshot
    #[command(after_help = "Examples:
  levee snapshot label vm1@monday release=1.2 tested-
  levee snapshot list --filter labels=release=1.2")]
    Label {
        /// Volume and name of the snapshot
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        name: SnapshotName,
        /// KEY=VALUE sets a label, KEY- removes it
        #[arg(value_name = "LABEL", required = true, value_parser = values::label)]
        labels: Vec<(String, Option<String>)>,
    },
    /// Protect a snapshot from deletion, also by its schedule
    #[command(after_help = "Example:\n  levee snapshot protect vm1@monday")]
    Protect {
        /// Volume and name of the snapshot
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        name: SnapshotName,
    },
    /// Allow the deletion of a protected snapshot
    #[command(after_help = "Example:\n  levee snapshot unprotect vm1@monday")]
    Unprotect {
        /// Volume and name of the snapshot
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        name: SnapshotName,
    },
    /// Rename a snapshot; it must be detached
    #[command(after_help = "\
A schedule no longer deletes a snapshot that was renamed.

Example:
  levee snapshot rename vm1@monday before-upgrade")]
    Rename {
        /// Volume and name of the snapshot
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        name: SnapshotName,
        /// New name, without the volume
        #[arg(value_parser = without_volume)]
        new_name: String,
    },
    /// Roll a volume back to a snapshot; it must be detached
    #[command(after_help = "\
Later writes are lost, except those in other snapshots.

Example:
  levee volume detach vm1
  levee snapshot rollback vm1@before-upgrade")]
    Rollback {
        /// Volume and name of the snapshot
        #[arg(value_name = "VOLUME@NAME", value_parser = values::snapshot)]
        name: SnapshotName,
        /// Only check that it would work once the volume is detached
        #[arg(long)]
        check: bool,
    },
}

fn without_volume(text: &str) -> Result<String, String> {
    if text.contains('@') { Err("give only the part after '@'".into()) } else { values::name(text) }
}

#[derive(clap::Args)]
pub struct Freeze {
    /// Freeze the volumes' file systems meanwhile, for clean snapshots: those mounted on this host, or a guest's
    #[arg(long)]
    pub freeze: bool,
    /// Freeze the guest whose agent has this socket; may be repeated
    #[arg(long, value_name = "SOCKET", requires = "freeze")]
    pub agent: Vec<PathBuf>,
    /// Freeze this libvirt domain, through its agent; may be repeated
    #[arg(long, value_name = "NAME", requires = "freeze", value_parser = NonEmptyStringValueParser::new())]
    pub domain: Vec<String>,
    /// Take no snapshot, and keep the guest frozen until standard input ends
    #[arg(long, hide = true, requires = "freeze")]
    pub keeper: bool,
}
