//! The grammar of `levee mount`, `levee unmount`, `levee image mount` and `levee docker-plugin`.

use crate::values;
use clap::Args;
use levee_mount::FileSystem;
use std::path::PathBuf;

#[derive(Args)]
#[command(after_help = "\
Needs root, and a storage daemon on this host. Only a volume without any data is formatted. The command can be repeated.

Examples:
  levee mount data /srv/data
  levee mount logs /srv/logs --fs xfs --options noatime,discard
  levee mount data@monday /mnt                a snapshot, which can only be read
  levee mount vm1@monday /mnt --partition 2   of a guest's disk; without the option, partitions are listed
  levee mount data /srv/data --grow           after `levee volume resize`")]
pub struct Mount {
    /// Volume to mount, or VOLUME@NAME of a snapshot
    #[arg(value_parser = values::attachable)]
    pub volume: String,
    /// Where to mount it; created if it is missing
    pub directory: PathBuf,
    /// Mount this partition of a GPT or MBR, by default with nosuid and nodev
    #[arg(long, value_name = "NUMBER", conflicts_with = "grow", value_parser = clap::value_parser!(u32).range(1..))]
    pub partition: Option<u32>,
    /// File system: ext4 or xfs [default: that of the volume, or ext4 if it is blank]
    #[arg(long)]
    pub fs: Option<FileSystem>,
    /// Refuse all writes to files
    #[arg(long)]
    pub read_only: bool,
    /// Mount options, as for `mount -o`
    #[arg(long, value_name = "OPTION[,OPTION...]")]
    pub options: Option<String>,
    /// Grow the file system to the size of the volume even if it is mounted already
    #[arg(long, conflicts_with = "read_only")]
    pub grow: bool,
    /// Node on this host that serves the volume [default: detected]
    #[arg(long, value_parser = values::name)]
    pub node: Option<String>,
}

#[derive(Args)]
#[command(after_help = "\
A volume is unmapped with its last mount. It is not an error if nothing is mounted.

Examples:
  levee unmount /srv/data
  levee unmount data                       wherever it is mounted")]
pub struct Unmount {
    /// A volume, or a directory, which needs a slash in its path
    #[arg(value_name = "VOLUME|DIRECTORY")]
    pub what: String,
}

#[derive(Args)]
#[command(after_help = "\
Needs root, and a storage daemon on this host. All mounts of an image share one block device and its page cache. With \
--json, the image's configuration is printed. `levee unmount DIRECTORY` ends the mount.

Examples:
  levee image mount app bundle/rootfs
  levee image mount app bundle/rootfs --layer bundle/layer")]
pub struct ImageMount {
    /// An image from `levee image import-oci`
    #[arg(value_parser = values::volume)]
    pub image: String,
    /// Where to mount its files; created if it is missing
    pub directory: PathBuf,
    /// Make the mount writable, and keep its changes in this directory
    #[arg(long, value_name = "DIRECTORY")]
    pub layer: Option<PathBuf>,
    /// Node on this host that serves the image [default: detected]
    #[arg(long, value_parser = values::name)]
    pub node: Option<String>,
}

#[derive(Args)]
#[command(after_help = "\
Needs root, and a storage daemon on this host. Containers keep their volumes when the plugin stops.

Examples:
  levee docker-plugin
  systemctl enable --now levee-docker      run it as a service
  docker volume create --driver levee --opt size=20G data")]
pub struct DockerPlugin {
    /// The driver's name in Docker
    #[arg(long, default_value = "levee", value_parser = values::name)]
    pub name: String,
    /// Size of volumes that are created without one
    #[arg(long, env = "LEVEE_DOCKER_SIZE", default_value = "10G")]
    #[arg(value_name = "SIZE", value_parser = values::volume_size)]
    pub size: u64,
    /// Node on this host that serves the volumes [default: detected]
    #[arg(long, value_parser = values::name)]
    pub node: Option<String>,
}
