//! Who is connected to a device, as its owner can ask.

use levee_proto::qemu::{CommandLine, MAX_COMMAND_LINE};
use std::io::Read;
use std::time::Instant;

/// The front end of a device, and those that wanted to be it.
#[derive(Clone, Debug, Default)]
pub struct FrontEnd {
    /// The one that is connected; it keeps the device until it goes.
    pub connected: Option<Connected>,
    /// Whether a new one has started the device since the service began. One that reconnects does not count.
    pub used: bool,
    /// Connections that were turned away since the service began, and why the last one was.
    pub refused: u64,
    pub last_refusal: Option<String>,
}

/// A front end that is connected.
#[derive(Clone, Debug)]
pub struct Connected {
    /// Its process, as it was when it connected.
    pub process: Option<i32>,
    /// The name that the process gives its guest.
    pub guest: Option<String>,
    pub since: Instant,
    /// A guest uses the device: its driver has started at least one queue.
    pub started: bool,
    /// It is a virtual machine monitor, which stops its queues before it migrates its guest.
    pub can_migrate: bool,
}

impl Connected {
    pub(crate) fn new(process: Option<i32>) -> Connected {
        let guest = process.and_then(guest_name);
        Connected { process, guest, since: Instant::now(), started: false, can_migrate: false }
    }
}

fn guest_name(process: i32) -> Option<String> {
    let (file, mut bytes) = (std::fs::File::open(format!("/proc/{process}/cmdline")).ok()?, Vec::new());
    file.take(MAX_COMMAND_LINE).read_to_end(&mut bytes).ok()?;
    CommandLine::parse(&bytes).guest_name()
}
