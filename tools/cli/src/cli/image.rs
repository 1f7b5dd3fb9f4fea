//! The grammar of `levee image`.

use super::{ImageMount, Listing, Place, SourceFile, TargetFile};
use crate::values;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand)]
pub enum Image {
    /// Import a disk image file as an image
    Import(ImageImport),
    /// Unpack a container image into an image
    ImportOci(ImportOci),
    /// Mount a container image as the root file system of a container
    Mount(ImageMount),
    /// Export an image to a disk image file
    #[command(after_help = "\
Run this on a machine with a storage daemon: a clone of the image is attached there during the export. FILE can also \
be a block device, a pipe, or - for standard output; these get the raw disk.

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
machine with a storage daemon. It takes the same sources as `levee volume import`.

Examples:
  levee image import debian-12.qcow2 debian-12
  levee image import https://example.org/debian-12.qcow2 debian-12
  levee image import disk.raw golden --size 20G --copies 2
  levee volume create vm1 --from debian-12")]
pub struct ImageImport {
    #[command(flatten)]
    pub source: SourceFile,
    #[command(flatten)]
    pub new: NewImage,
}

#[derive(Args)]
#[command(after_help = "\
Needs root, a storage daemon on this host, and space for the unpacked files in $TMPDIR or /var/tmp. `skopeo copy` \
fetches an image from a registry.

Examples:
  levee image import-oci app.tar app
  levee image import-oci ./layout app-2 --ref v2 --size 30G")]
pub struct ImportOci {
    /// OCI image layout: a directory, or a tar archive of one
    pub layout: PathBuf,
    /// Tag or digest of the image in the layout's index [default: the only image]
    #[arg(long = "ref", value_name = "TAG|DIGEST")]
    pub reference: Option<String>,
    /// Size of the file system, which limits what the image may unpack to
    #[arg(long, default_value = "4G", value_name = "SIZE", value_parser = values::volume_size)]
    pub size: u64,
    #[command(flatten)]
    pub new: NewImage,
}

#[derive(Args)]
pub struct NewImage {
    /// Name of the image
    #[arg(value_parser = values::volume)]
    pub name: String,
    /// Copies of every block [default: 3, or 2 with two storage nodes]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub copies: Option<u8>,
    /// Copies that must be durable before a write is acknowledged [default: 2, or 1 with a single copy]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub min_copies: Option<u8>,
    /// Encrypt the image, and with it all of its clones
    #[arg(long)]
    pub encrypt: bool,
    #[command(flatten)]
    pub place: Place,
}
