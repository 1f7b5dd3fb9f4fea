//! The grammar of `levee image`.

use super::{Listing, Place, SourceFile, TargetFile};
use crate::values;
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub enum Image {
    /// Import a disk image file as an image
    Import(ImageImport),
    /// Export an image to a disk image file
    #[command(after_help = "\
Run this on a machine with a storage daemon: a clone of the image is attached there during the export.

Examples:
  levee image export debian-12 debian-12.qcow2
  levee image export debian-12 debian-12.raw --format raw")]
    Export {
        /// Name of the image
        #[arg(value_parser = values::volume)]
        name: String,
        #[command(flatten)]
        target: TargetFile,
        #[command(flatten)]
        place: Place,
    },
    /// List all images
    #[command(after_help = "Examples:
  levee image list
  levee image list --sort-by -size")]
    #[command(visible_alias = "ls")]
    List(Listing),
    /// Delete an image; its clones keep their data
    #[command(after_help = "Example:
  levee image delete debian-12")]
    Delete {
        /// Name of the image
        #[arg(value_parser = values::volume)]
        name: String,
    },
}

#[derive(Args)]
#[command(after_help = "\
An image is a read-only template from which volumes are cloned without copying data. Run this on a \
machine with a storage daemon. A file is treated as qcow2 if it has a qcow2 header.

Examples:
  levee image import debian-12.qcow2 debian-12
  levee image import disk.raw golden --size 20G --copies 2
  levee volume create vm1 --from debian-12")]
pub struct ImageImport {
    #[command(flatten)]
    pub source: SourceFile,
    /// Name of the image
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// Size of the image [default: the virtual size of the file]
    #[arg(long, value_parser = values::volume_size)]
    pub size: Option<u64>,
    /// Copies of every block
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub copies: u8,
    /// Copies that must be durable before a write is acknowledged [default: 2, or 1 with a single copy]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub min_copies: Option<u8>,
    /// Encrypt the image, and with it all of its clones
    #[arg(long)]
    pub encrypt: bool,
    #[command(flatten)]
    pub place: Place,
}
