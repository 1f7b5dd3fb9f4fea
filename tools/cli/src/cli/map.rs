//! The grammar of `levee map` and `levee unmap`.

use super::failover::PeerOptions;
use super::transfer::Place;
use crate::values;
use clap::{Args, ValueEnum};
use levee_export::device::Backend;

#[derive(Clone, Copy, ValueEnum)]
pub enum Driver {
    Ublk,
    Nbd,
    Loop,
}

impl Driver {
    pub fn backend(self) -> Backend {
        match self {
            Driver::Ublk => Backend::Ublk,
            Driver::Nbd => Backend::Nbd,
            Driver::Loop => Backend::Loop,
        }
    }
}

#[derive(Args)]
#[command(after_help = "\
Needs root, and a storage daemon on this host. A process in the background serves the device until `levee unmap`.

Examples:
  levee map data && mount /dev/levee/data /mnt
  levee map data@monday                    a snapshot, which can only be read
  levee map data --restart                 after an upgrade; the device stays, even if it is mounted
  systemctl enable --now levee-map@data    map it at every boot")]
pub struct Map {
    /// Volume to map, or VOLUME@NAME of a snapshot
    #[arg(value_parser = values::attachable)]
    pub volume: String,
    /// The kernel's driver for the device [default: the first that it has; before Linux 6.16, nbd comes first]
    #[arg(long, value_enum, env = "LEVEE_MAP_BACKEND")]
    pub backend: Option<Driver>,
    /// Refuse all writes
    #[arg(long)]
    pub read_only: bool,
    /// Fail for good if the volume is detached by force, and refuse one that is migrating; for file systems
    #[arg(long)]
    pub exclusive: bool,
    /// Succeed if it is mapped already, from the same cluster and with the same access
    #[arg(long)]
    pub reuse: bool,
    /// Replace the process of a mapped ublk or NBD device, which keeps its options; requests wait meanwhile
    #[arg(long, conflicts_with_all = ["backend", "read_only", "exclusive", "reuse"])]
    pub restart: bool,
    /// The caller attaches, migrates and detaches the volume
    #[arg(long, hide = true)]
    pub migratable: bool,
    /// Serve the device in this process, until it is interrupted
    #[arg(long, env = Map::FOREGROUND, hide_env = true)]
    pub foreground: bool,
    #[command(flatten)]
    pub place: Place,
    #[command(flatten)]
    pub peers: PeerOptions,
}

impl Map {
    /// The environment variable that stands for `--foreground`.
    pub const FOREGROUND: &str = "LEVEE_MAP_FOREGROUND";
}

#[derive(Args)]
#[command(after_help = "Example:\n  umount /mnt && levee unmap data")]
pub struct Unmap {
    /// Volume or snapshot, as `levee mapped` shows it
    #[arg(value_parser = values::attachable)]
    pub volume: String,
    /// Remove the device even if it is in use; its users get I/O errors
    #[arg(long)]
    pub force: bool,
    /// Only make the device fail without a flush, if it belongs to this attachment
    #[arg(long, hide = true, value_name = "TENURE", conflicts_with = "force")]
    pub fence: Option<u64>,
}
