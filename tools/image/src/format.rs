//! The formats of image files.

use std::path::Path;

/// How a disk lies in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Raw,
    Qcow2,
}

impl Format {
    pub fn name(self) -> &'static str {
        match self {
            Format::Raw => "raw",
            Format::Qcow2 => "qcow2",
        }
    }

    /// What the end of a file's name says. Disks named `.img` come in either.
    pub fn of_name(path: &Path) -> Option<Format> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "raw" => Some(Format::Raw),
            "qcow2" | "qcow" => Some(Format::Qcow2),
            _ => None,
        }
    }
}
