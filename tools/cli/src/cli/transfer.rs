//! What commands say that move whole disks between files and volumes.

use crate::values;
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;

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

/// A file with a disk.
#[derive(Args)]
pub struct SourceFile {
    /// Disk image file: raw or qcow2
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Format of the file [default: qcow2 if it has a qcow2 header, else raw; other known formats are rejected]
    #[arg(long)]
    pub format: Option<FileFormat>,
    /// Read a qcow2 file with a backing file, in the same directory or below it
    #[arg(long)]
    pub allow_backing: bool,
    /// Read a compressed file that unpacks to more than 200 times its size
    #[arg(long)]
    pub allow_expansion: bool,
}

/// A file to be written.
#[derive(Args)]
pub struct TargetFile {
    /// File to create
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
