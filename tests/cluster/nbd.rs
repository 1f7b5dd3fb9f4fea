//! The order of requests across the connections of an NBD export.

use crate::cluster::Cluster;
use levee_harness::command::Process;
use levee_harness::guest::Guest;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const READ: u16 = 0;
const WRITE: u16 = 1;
const WRITE_ZEROES: u16 = 6;
const NO_HOLE: u16 = 2;
const SECTOR: usize = 512;
/// More requests than the server accepts from one connection at a time.
const BACKLOG: u64 = 300;
const TIMEOUT: Duration = Duration::from_secs(60);

struct Server {
    process: Process,
    socket: PathBuf,
}

impl Server {
    fn start(cluster: &Cluster) -> Server {
        let socket = cluster.dir.join("nbd");
        let mut command = cluster.command(&["nbd", "--socket", socket.to_str().unwrap()]);
        Server { process: Process(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()), socket }
    }

    fn connect(&self, cluster: &Cluster) -> Client {
        let mut stream = cluster.until("the NBD server listens", |_| UnixStream::connect(&self.socket).ok());
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.read_exact(&mut [0; 18]).unwrap();
        // Fixed newstyle without padding, and NBD_OPT_EXPORT_NAME.
        stream.write_all(b"\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0\x03vol").unwrap();
        stream.read_exact(&mut [0; 10]).unwrap();
        Client(stream)
    }
}

fn request(command: u16, sector: u64, payload: &[u8]) -> Vec<u8> {
    let (offset, len) = ((sector * SECTOR as u64).to_be_bytes(), (SECTOR as u32).to_be_bytes());
    [&b"\x25\x60\x95\x13\0\0"[..], &command.to_be_bytes(), &[0; 8], &offset, &len, payload].concat()
}

fn write_of(sector: u64, byte: u8) -> Vec<u8> {
    request(WRITE, sector, &[byte; SECTOR])
}

struct Client(UnixStream);

impl Client {
    fn send(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).unwrap();
    }

    fn expect_success(&mut self) {
        let mut reply = [0; 16];
        self.0.read_exact(&mut reply).unwrap();
        assert_eq!(reply[4..8], [0; 4]);
    }

    fn write(&mut self, sector: u64, byte: u8) {
        self.send(&write_of(sector, byte));
        self.expect_success();
    }

    fn read(&mut self, sector: u64) -> u8 {
        self.send(&request(READ, sector, &[]));
        self.expect_success();
        let mut data = [0; SECTOR];
        self.0.read_exact(&mut data).unwrap();
        data[0]
    }
}

#[test]
fn an_old_connection_does_not_overtake_a_new_one() {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "512M"]);
    cluster.create("vol", &["--size", "64M", "--copies", "1"]);
    let server = Server::start(&cluster);
    let mut old = server.connect(&cluster);
    old.write(0, 1);

    // The server has not read the last writes of the old connection when the client reconnects.
    cluster.kill("node-1");
    old.send(&(0..BACKLOG).rev().flat_map(|sector| write_of(sector * 8, 2)).collect::<Vec<_>>());
    let mut new = server.connect(&cluster);
    new.send(&write_of(0, 3));
    cluster.up();
    (0..BACKLOG).for_each(|_| old.expect_success());
    new.expect_success();
    assert_eq!(new.read(0), 3);

    // The end of a write arrives after the client has reconnected.
    let late = write_of(0, 4);
    new.send(&late[..100]);
    let mut third = server.connect(&cluster);
    third.write(0, 5);
    new.send(&late[100..]);
    assert_eq!(new.0.read(&mut [0]).unwrap(), 0, "the connection is closed");
    assert_eq!(third.read(0), 5);

    // Connections that work, idle or busy, are not disturbed.
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                third.write(8, 6);
            }
        });
        let joined = catch_unwind(AssertUnwindSafe(|| server.connect(&cluster).write(0, 7)));
        is_done.store(true, Ordering::Relaxed);
        joined.unwrap();
    });
    assert_eq!(third.read(0), 7);
    old.write(0, 8);
    assert_eq!(third.read(0), 8);

    // A slow client is always within a request, and never stuck.
    let (slow, is_done) = (write_of(8, 9), AtomicBool::new(false));
    old.send(&slow[..100]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                old.send(&[&slow[100..], &slow[..100]].concat());
                old.expect_success();
                std::thread::sleep(Duration::from_millis(100));
            }
        });
        let read = catch_unwind(AssertUnwindSafe(|| server.connect(&cluster).read(0)));
        is_done.store(true, Ordering::Relaxed);
        assert_eq!(read.unwrap(), 8);
    });
}

#[test]
fn a_deep_queue_delays_a_new_connection_only_by_what_it_has_sent() {
    // So far beyond what the server accepts that it never waits for the client.
    const DEPTH: usize = 500;
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "512M"]);
    cluster.create("vol", &["--size", "64M", "--copies", "1"]);
    cluster.ok(&["qos", "set", "vol", "--read-iops", "1000"]);
    let server = Server::start(&cluster);
    let (mut old, is_done) = (server.connect(&cluster), AtomicBool::new(false));
    old.write(0, 1);
    old.send(&request(READ, 0, &[]).repeat(DEPTH));
    let reads = std::thread::scope(|scope| {
        let reading =
            scope.spawn(|| (0..).take_while(|_| !is_done.load(Ordering::Relaxed)).map(|_| old.read(0)).count());
        let written = catch_unwind(AssertUnwindSafe(|| server.connect(&cluster).write(8, 2)));
        is_done.store(true, Ordering::Relaxed);
        written.unwrap();
        reading.join().unwrap()
    });
    // A backlog that never runs dry ends after 16,384 requests.
    assert!(reads < 16_000, "the new connection has waited for {reads} reads");
    old.0.read_exact(&mut vec![0; DEPTH * (16 + SECTOR)]).unwrap();
    old.write(8, 3);
}

#[test]
fn an_export_fails_once_another_user_has_written() {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "512M"]);
    cluster.create("vol", &["--size", "64M", "--copies", "1"]);
    let server = Server::start(&cluster);
    let mut client = server.connect(&cluster);
    client.write(0, 1);

    let signal = |signal| kill(Pid::from_raw(server.process.0.id().cast_signed()), signal);
    signal(Signal::SIGSTOP).unwrap();
    client.send(&write_of(0, 2));
    cluster.ok(&["volume", "detach", "vol", "--force"]);
    let socket = cluster.attach("vol", "node-1");
    let mut guest = Guest::connect(&socket);
    guest.fill(0..4096, 3);
    guest.close();
    signal(Signal::SIGCONT).unwrap();

    let mut reply = [0; 16];
    client.0.read_exact(&mut reply).unwrap();
    assert_ne!(reply[4..8], [0; 4], "the write must fail");
    drop(server);
    assert_eq!(Guest::connect(&socket).read(0, 4096), [3; 4096]);
}

#[test]
fn zeros_stay_allocated_only_with_no_hole() {
    const LEN: u32 = 1 << 20;
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "512M"]);
    cluster.create("vol", &["--size", "64M", "--copies", "1"]);
    let server = Server::start(&cluster);
    let mut client = server.connect(&cluster);
    for (flags, allocated) in [(0, 0), (NO_HOLE, LEN)] {
        client.write(600, 1);
        let mut zero = request(WRITE_ZEROES, 0, &[]);
        zero[4..6].copy_from_slice(&flags.to_be_bytes());
        zero[24..].copy_from_slice(&LEN.to_be_bytes());
        client.send(&zero);
        client.expect_success();
        assert_eq!(client.read(600), 0);
        let shown = cluster.ok(&["volume", "show", "vol", "--measure", "--timeout", "60s"]);
        assert_eq!(shown["usage"]["stored"], allocated, "{shown}");
    }
}
