//! The grammar of `levee libvirt-hook`.

use super::transfer::Place;
use clap::Args;
use std::path::PathBuf;

#[derive(Args)]
#[command(after_help = "\
Reads the guest's XML from standard input. Needs a token of the role operator.

Example:
  levee libvirt-hook --token-file /etc/levee/libvirt.token --timeout 5m -- \"$@\"
      in /etc/libvirt/hooks/qemu.d/levee")]
pub struct LibvirtHook {
    /// Name of the guest
    pub guest: String,
    /// What libvirt does: prepare, restore, migrate, start or release; others are ignored
    pub operation: String,
    /// Further arguments of libvirt, which are ignored
    pub details: Vec<String>,
    /// The storage daemon's directory for sockets; disks elsewhere are left alone
    #[arg(long, value_name = "DIR", default_value = "/run/levee")]
    pub sockets: PathBuf,
    #[command(flatten)]
    pub place: Place,
}
