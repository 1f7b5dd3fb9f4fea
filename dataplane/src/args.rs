//! The command line of `levee-stored`.

use crate::error::{Error, ErrorKind};
use clap::{Args, Parser, Subcommand};
use levee_options::socket_address;
use levee_proto::api::{DiskClass, MAX_NAME, is_valid_name};
use levee_proto::units::parse_size;
use levee_vhost::Access;
use levee_vhost::limits::MAX_QUEUES;
use nix::unistd::{Gid, Group, Uid, User};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Storage daemon of a Levee cluster: stores copies on this host's disks, and serves volumes to its virtual machines
#[derive(Debug, Parser)]
#[command(name = "levee-stored", version, after_help = EXAMPLES)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

const EXAMPLES: &str = "Examples:
  levee-stored format /srv/levee/disk-1 --size 100G
  levee-stored run --name host-1 --meta https://10.0.0.1:7400 --dir /var/lib/levee \\
    --disk /srv/levee/disk-1 --admin 10.0.0.11:7500 --data 10.0.0.11:7501 --sockets /run/levee \\
    --credentials /etc/levee/levee-stored.credentials";

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Format a file or block device as a Levee disk; its content is lost
    Format(FormatArgs),
    /// Let a disk use the space that its file or device has gained; its daemon must be stopped
    Grow(GrowArgs),
    /// Run the daemon
    Run(Box<RunArgs>),
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  levee-stored format /srv/levee/disk-1 --size 100G --cores 2")]
pub struct FormatArgs {
    /// File or block device; a missing file is created, an existing one must hold only zeros
    pub path: PathBuf,
    /// Size of the file, such as 100G; not for block devices, or files that already have their size
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub size: Option<u64>,
    /// Most cores that can share the disk; a daemon may have more or fewer [default: one for every 8 CPUs, at most 8,
    /// and at most one for every 64 GiB; 1 for a hard disk]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=64))]
    pub cores: Option<u16>,
    /// Do not discard the device's content, or punch holes in the file
    #[arg(long)]
    pub no_discard: bool,
    /// The device has power loss protection: writes need not be flushed from its cache
    #[arg(long)]
    pub power_safe_cache: bool,
    /// Format it even if it holds data; a mounted device is never formatted
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  levee-stored grow /srv/levee/disk-1 --size 200G")]
pub struct GrowArgs {
    /// File or block device of a Levee disk
    pub path: PathBuf,
    /// Enlarge the file to this size first, such as 200G; not for block devices
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub size: Option<u64>,
}

#[derive(Debug, Args)]
#[command(after_help = "Example:
  levee-stored run --name host-1 --meta https://10.0.0.1:7400 --dir /var/lib/levee \\
    --disk /srv/levee/disk-1 --admin 10.0.0.11:7500 --data 10.0.0.11:7501,10.0.0.11:7502 --sockets /run/levee \\
    --credentials /etc/levee/levee-stored.credentials

With a configuration file; the package installs a sample that explains every option in /usr/share/doc/levee/examples:
  levee-stored run --config /etc/levee/levee-stored.toml")]
pub struct RunArgs {
    /// File with options: TOML, one `name = value` per line; the command line takes precedence
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Check the options, and exit without opening any disk or port
    #[arg(long = levee_options::CHECK)]
    pub check_config: bool,
    /// Name of this node, the same at every start
    #[arg(long)]
    pub name: String,
    /// URLs of meta servers, separated by commas; the daemon learns the others from any that is reachable
    #[arg(long, value_name = "URL,...", value_delimiter = ',', required = true, env = "LEVEE_CLUSTER")]
    #[arg(value_parser = |text: &str| Ok::<_, Infallible>(text.trim().to_string()))]
    pub meta: Vec<String>,
    /// Directory for the daemon's own state
    #[arg(long)]
    pub dir: PathBuf,
    /// A formatted disk, such as /dev/sdb or /dev/sdb,class=hdd; may be repeated. The class is detected by default.
    /// Disks that were added while the daemon ran need not be named. Without disks, the node only serves volumes
    #[arg(long, value_name = "PATH[,class=ssd|hdd]")]
    pub disk: Vec<DiskArg>,
    /// A device, a file, or a directory of them, that `levee disk add --format` may format or create; may be repeated.
    /// Without it, the API can format only what --disk names
    #[arg(long, value_name = "PATH")]
    pub allow_format: Vec<PathBuf>,
    /// File with this node's first credentials from `levee init`, or with a token from `levee node token`. It is used
    /// once; renewed credentials are kept in --dir. A daemon that has never had any is open to everybody
    #[arg(long, value_name = "FILE")]
    pub credentials: Option<PathBuf>,
    /// Do not discard free space on devices, or punch holes in files
    #[arg(long)]
    pub no_discard: bool,
    /// Locked memory for the RDMA buffers of each core, shared by all its links
    #[arg(long, value_name = "SIZE", default_value = "32M", value_parser = rdma_memory)]
    pub rdma_memory: u64,
    /// Traffic class of RDMA packets: the DSCP value times 4
    #[arg(long, value_name = "N")]
    pub rdma_traffic_class: Option<u8>,
    /// Authenticate data between nodes without encrypting it, where the other node has this option too
    #[arg(long)]
    pub trusted_network: bool,
    /// Zone of this node, such as its building or power supply; copies are placed in different zones
    #[arg(long, value_parser = domain)]
    pub zone: Option<String>,
    /// Rack of this node; copies are placed in different racks
    #[arg(long, value_parser = domain)]
    pub rack: Option<String>,
    /// Address of the admin endpoint
    #[arg(long, value_name = "IP:PORT", value_parser = socket_address)]
    pub admin: SocketAddr,
    /// Addresses for other daemons, one per core, separated by commas
    #[arg(long, value_name = "IP:PORT,...", value_delimiter = ',', required = true, value_parser = socket_address)]
    pub data: Vec<SocketAddr>,
    /// Pin the cores to these CPUs, such as 2,4-6: one for each address of --data, in the same order. Each core then
    /// uses memory of its CPU's NUMA node. By default, cores are not pinned
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = crate::pinning::parse_range)]
    pub cpus: Vec<RangeInclusive<usize>>,
    /// Directory for the sockets that virtual machines connect to
    #[arg(long)]
    pub sockets: PathBuf,
    /// User who owns the sockets and alone may connect, by name or number; the daemon needs permission to change file
    /// owners. Without this and --socket-group, the umask applies
    #[arg(long, value_name = "USER")]
    pub socket_owner: Option<String>,
    /// Group whose members may connect to the sockets, by name or number; the daemon must be a member
    #[arg(long, value_name = "GROUP")]
    pub socket_group: Option<String>,
    /// Virtqueues offered to each virtual machine
    #[arg(long, default_value_t = MAX_QUEUES, value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_QUEUES)))]
    pub queues: u16,
    /// Memory for the data of guests' requests in flight, shared by all volumes of the host; further requests wait
    #[arg(long, value_name = "SIZE", default_value = "512M", value_parser = memory)]
    pub guest_memory: u64,
    /// Limit of that memory for each volume: half for reads, half for writes
    #[arg(long, value_name = "SIZE", default_value = "32M", value_parser = memory)]
    pub volume_memory: u64,
    /// How long a core polls for new requests of a busy guest before it sleeps, in microseconds
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(0..=1000))]
    pub poll_us: u64,
    /// Memory for the block index, per TiB of disks, at least 64 MiB per disk; entries not used lately are read from
    /// the disk when needed
    #[arg(long, value_name = "SIZE", default_value = "768M", value_parser = memory)]
    pub index_memory: u64,
    /// Cache for data that clones read from their images and snapshots, shared by all volumes of the host; 0: none
    #[arg(long, value_name = "SIZE", default_value = "256M", value_parser = parse_size)]
    pub shared_cache: u64,
    /// Key file of encrypted repositories, for volumes that are used while they are restored from a backup
    #[arg(long, value_name = "FILE", env = "LEVEE_REPOSITORY_KEY")]
    pub repository_key: Option<PathBuf>,
}

impl RunArgs {
    /// Whether the API may format this path. Symbolic links and `..` are followed first.
    pub fn may_format(&self, path: &Path) -> bool {
        let Some(path) = resolved(path) else { return false };
        let listed = self.allow_format.iter().chain(self.disk.iter().map(|disk| &disk.path));
        listed.filter_map(|listed| resolved(listed)).any(|listed| path.starts_with(listed))
    }

    /// Who may connect to volumes' sockets; an error if this host does not know them.
    pub fn access(&self) -> Result<Access, Error> {
        let owner = self.socket_owner.as_deref().map(|name| match name.parse() {
            Ok(number) => Ok(Uid::from_raw(number)),
            Err(_) => known(User::from_name(name), "--socket-owner", name).map(|user| user.uid),
        });
        let group = self.socket_group.as_deref().map(|name| match name.parse() {
            Ok(number) => Ok(Gid::from_raw(number)),
            Err(_) => known(Group::from_name(name), "--socket-group", name).map(|group| group.gid),
        });
        Ok(Access { owner: owner.transpose()?, group: group.transpose()? })
    }
}

/// Where a path leads, even if it does not exist yet; none if it goes through a link that leads nowhere.
fn resolved(path: &Path) -> Option<PathBuf> {
    match path.symlink_metadata() {
        Ok(_) => path.canonicalize().ok(),
        Err(_) => Some(resolved(path.parent()?)?.join(path.file_name()?)),
    }
}

fn known<T>(found: nix::Result<Option<T>>, option: &str, name: &str) -> Result<T, Error> {
    let found = found.map_err(Error::because(ErrorKind::Invalid, format!("{option} {name}")))?;
    let unknown = || format!("{option} {name}: there is no such name on this host");
    found.ok_or_else(|| Error::new(ErrorKind::Invalid, unknown()))
}

/// A disk as the command line names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskArg {
    pub path: PathBuf,
    /// `None`: to be found out.
    pub class: Option<DiskClass>,
}

impl FromStr for DiskArg {
    type Err = String;

    fn from_str(text: &str) -> Result<DiskArg, String> {
        let (path, class) = match text.rsplit_once(",class=") {
            Some((path, "ssd")) => (path, Some(DiskClass::Ssd)),
            Some((path, "hdd")) => (path, Some(DiskClass::Hdd)),
            Some((_, other)) => return Err(format!("'{other}' is not a disk class: write class=ssd or class=hdd")),
            None => (text, None),
        };
        match path.is_empty() {
            true => Err("a disk needs a path".into()),
            false => Ok(DiskArg { path: path.into(), class }),
        }
    }
}

/// Memory in which at least a few pieces of requests fit.
fn memory(text: &str) -> Result<u64, String> {
    let least = 8 * levee_vhost::limits::PIECE_LEN;
    match parse_size(text)? {
        size if size < least => Err(format!("the minimum is {}", levee_proto::units::show_size(least))),
        size => Ok(size),
    }
}

fn rdma_memory(text: &str) -> Result<u64, String> {
    let (size, range) = (parse_size(text)?, levee_rdma::RdmaOptions::MEMORY);
    let [least, most] = [range.start(), range.end()].map(|size| levee_proto::units::show_size(*size));
    if range.contains(&size) { Ok(size) } else { Err(format!("it must be between {least} and {most}")) }
}

/// The name of a failure domain.
fn domain(text: &str) -> Result<String, String> {
    match is_valid_name(text) {
        true => Ok(text.to_string()),
        false => Err(format!("use letters, digits, '.', '_' and '-', at most {MAX_NAME} of them")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_may_say_its_class() {
        let disk = |path: &str, class| Ok(DiskArg { path: path.into(), class });
        assert_eq!("/dev/sdb".parse(), disk("/dev/sdb", None));
        assert_eq!("/a,b,class=hdd".parse(), disk("/a,b", Some(DiskClass::Hdd)));
        assert_eq!("d,class=ssd".parse(), disk("d", Some(DiskClass::Ssd)));
        for bad in ["", ",class=ssd", "/d,class=tape", "/d,class="] {
            assert!(bad.parse::<DiskArg>().is_err(), "{bad}");
        }
    }

    #[test]
    fn only_listed_paths_may_be_formatted() {
        let dir = tempfile::tempdir().unwrap();
        let disks = dir.path().join("disks");
        std::fs::create_dir(&disks).unwrap();
        std::os::unix::fs::symlink("..", disks.join("up")).unwrap();
        std::os::unix::fs::symlink("../new", disks.join("dangling")).unwrap();
        let words = "x run --name n --meta m --dir d --admin 0.0.0.0:1 --data 0.0.0.0:2 --sockets s --allow-format";
        let Command::Run(args) = Cli::parse_from(words.split(' ').chain(disks.to_str())).command else { panic!() };
        assert!(args.may_format(&disks.join("new")));
        for outside in ["../new", "../disks-2", "up/new", "dangling", "none/../../new", "/dev/null"] {
            assert!(!args.may_format(&disks.join(outside)), "{outside}");
        }
    }

    #[test]
    fn domains_are_named_like_volumes() {
        assert!(domain("row-3.b").is_ok() && domain("a b").is_err() && domain("").is_err());
    }
}
