//! What commands say that move whole disks between files and volumes.

use super::node::Class;
use crate::values;
use clap::{Args, ValueEnum};
use levee_proto::units::{MAX_VOLUME_SIZE, parse_size};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args)]
#[command(after_help = "\
Run this on a machine with a storage daemon: the volume is attached there during the import. A volume that does not \
exist is created in the size of the disk. Zeros take no space in it. The format is detected from the content; VMDK, \
VHDX, VDI and NBD need qemu-img and qemu-nbd. A source that is in use or truncated is refused.

Examples:
  levee volume import debian-12.qcow2 vm1
  levee volume import web.vmdk web --copies 2 --encrypt
  levee volume import appliance.ova app-data --disk 2
  levee volume import https://example.org/debian-12.qcow2 vm2
  levee volume import nbd://old-host/disk vm3
  zstdcat disk.raw.zst | levee volume import - vm4 --size 20G
  levee volume import disk.raw vm1 --overwrite")]
pub struct VolumeImport {
    #[command(flatten)]
    pub source: SourceFile,
    /// Name of the volume
    #[arg(value_parser = values::volume)]
    pub volume: String,
    /// Overwrite the data in the volume
    #[arg(long)]
    pub overwrite: bool,
    #[command(flatten)]
    pub new: NewVolume,
    #[command(flatten)]
    pub place: Place,
}

/// The settings of a volume that an import creates. An existing volume must have those that are given.
#[derive(Args)]
pub struct NewVolume {
    /// Copies of every block of a new volume [default: 3, or 2 with two storage nodes]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub copies: Option<u8>,
    /// Copies that must be durable before a write is acknowledged [default: 2, or 1 with a single copy]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub min_copies: Option<u8>,
    /// Place a new volume only on disks of this class [default: all disks]
    #[arg(long)]
    pub class: Option<Class>,
    /// Type of a new volume [default: the project's default]
    #[arg(long = "type", value_name = "TYPE", value_parser = values::name)]
    pub volume_type: Option<String>,
    /// Encrypt a new volume
    #[arg(long)]
    pub encrypt: bool,
}

#[derive(Args)]
#[command(after_help = "\
Run this on a machine with a storage daemon: the volume or snapshot is attached there during the export. The volume \
of a snapshot may be in use. FILE can also be a block device, a pipe, or - for standard output; these get the raw disk.

Examples:
  levee volume export vm1 vm1.qcow2
  levee volume export vm1 vm1.raw --format raw
  levee volume export vm1@monday monday.qcow2
  levee volume export vm1 /dev/vg0/vm1 --overwrite
  levee volume export vm1@monday - | zstd >monday.raw.zst")]
pub struct VolumeExport {
    /// Name of the volume, or VOLUME@NAME of a snapshot
    #[arg(value_parser = values::attachable)]
    pub volume: String,
    #[command(flatten)]
    pub target: TargetFile,
    #[command(flatten)]
    pub place: Place,
}

/// How a disk lies in a file.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum FileFormat {
    Raw,
    Qcow2,
}

impl FileFormat {
    pub fn format(self) -> levee_image::Format {
        match self {
            FileFormat::Raw => levee_image::Format::Raw,
            FileFormat::Qcow2 => levee_image::Format::Qcow2,
        }
    }
}

/// Where a disk is read from.
#[derive(Args)]
pub struct SourceFile {
    /// File (raw, qcow2, VMDK, VHDX, VDI or OVA), block device, HTTP(S) or NBD URL, or - for standard input
    #[arg(value_name = "SOURCE")]
    pub file: PathBuf,
    /// Take the source as this format [default: detected]
    #[arg(long)]
    pub format: Option<FileFormat>,
    /// Which disk of an OVA with several
    #[arg(long, value_name = "NAME|NUMBER")]
    pub disk: Option<String>,
    /// Size to create; for a pipe it is required, and must be its exact length [default: that of the disk]
    #[arg(long, value_name = "SIZE", value_parser = disk_size)]
    pub size: Option<u64>,
    /// Read a qcow2 file's backing files in the same directory or below it, and VMDK extents of any name beside it
    #[arg(long)]
    pub allow_backing: bool,
    /// Read a compressed file that unpacks to more than 200 times its size
    #[arg(long)]
    pub allow_expansion: bool,
}

/// Unlike a volume, a disk in a pipe may end at any sector.
fn disk_size(text: &str) -> Result<u64, String> {
    match parse_size(text) {
        Ok(size @ 1..=MAX_VOLUME_SIZE) if size.is_multiple_of(512) && !text.contains('.') => Ok(size),
        _ => values::volume_size(text),
    }
}

/// A file to be written.
#[derive(Args)]
pub struct TargetFile {
    /// File to create, a block device, or - for standard output
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Format of the file [default: by its extension, .raw or .qcow2, else qcow2]
    #[arg(long)]
    pub format: Option<FileFormat>,
    /// Replace the file if it exists
    #[arg(long)]
    pub overwrite: bool,
}

/// Where a volume is attached for the time of a command.
#[derive(Args, Clone)]
pub struct Place {
    /// Node on this machine that serves the volume during the command [default: detected]
    #[arg(long, value_parser = values::name)]
    pub node: Option<String>,
    /// How long to wait until it is served
    #[arg(long, value_name = "TIME", value_parser = values::duration, default_value = "30s")]
    pub timeout: Duration,
}

impl From<&Place> for levee_host::nodes::Place {
    fn from(place: &Place) -> Self {
        Self { node: place.node.clone(), timeout: place.timeout }
    }
}
