//! An unpacked fixture, run by today's programs.
//!
//! The meta servers' state holds the daemons' addresses, so a fixture runs on the ports that it was made with. Fixtures
//! with the same ports take turns.

use levee_harness::command::{Process, Ran, built, levee};
use levee_harness::guest::BLOCK;
use levee_harness::ports::LOCK_PORT_OFFSET;
use levee_harness::process::{Daemon, daemons_of};
use serde_json::Value;
use std::fs::File;
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Timeout of everything that is waited for.
pub const PATIENCE: Duration = Duration::from_secs(120);
/// Timeout for the ports, which the fixtures of all other releases may have first.
const PORTS_TIMEOUT: Duration = Duration::from_secs(1800);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Dropping it kills the daemons and deletes the directory. If the test is killed, the next one with its ports does.
pub struct Cluster {
    /// The top directory of the archive.
    pub root: PathBuf,
    /// Of the cluster's directory in `root`.
    pub name: &'static str,
    base_port: u16,
    /// The first cluster of a fixture holds the ports, and owns all of `root`.
    lock: Option<TcpListener>,
}

impl Cluster {
    pub fn unpack(archive: &Path) -> Cluster {
        let layout = Ran::of(Command::new("tar").arg("-xOJf").arg(archive).arg("cluster/cluster.json")).expect(0);
        let base_port = u16::try_from(layout.json()["base_port"].as_u64().unwrap()).unwrap();
        let cluster = Cluster {
            // The directory may be a link to a path that is short enough for sockets.
            root: Path::new(env!("CARGO_TARGET_TMPDIR")).canonicalize().unwrap().join(format!("u{base_port}")),
            name: "cluster",
            base_port,
            lock: Some(lock(base_port + LOCK_PORT_OFFSET)),
        };
        cluster.destroy();
        std::fs::create_dir_all(&cluster.root).unwrap();
        Ran::of(Command::new("tar").args(["--no-same-owner", "-mxJf"]).arg(archive).current_dir(&cluster.root))
            .expect(0);
        cluster
    }

    /// The second site of the same fixture.
    pub fn standby(&self) -> Cluster {
        Cluster { root: self.root.clone(), name: "standby", base_port: self.base_port, lock: None }
    }

    pub fn dir(&self) -> PathBuf {
        self.root.join(self.name)
    }

    /// The offset counts from the fixture's base port, at both sites.
    pub fn address(&self, port_offset: u16) -> String {
        format!("127.0.0.1:{}", self.base_port + port_offset)
    }

    pub fn up(&self) {
        self.ok(&["up", "--detach", "--timeout", "2m"]);
    }

    /// Starts the cluster, and kills it so long after the start of its first storage daemon.
    pub fn start_and_kill(&self, delay: Duration) {
        let up = Process(self.command(&["up", "--detach"]).stdout(Stdio::null()).spawn().unwrap());
        let begun = Instant::now();
        while !daemons_of(&self.dir()).unwrap().iter().any(Daemon::is_storage) {
            assert!(begun.elapsed() < PATIENCE, "no storage daemon has started");
        }
        std::thread::sleep(delay);
        drop(up);
        daemons_of(&self.dir()).unwrap().iter().for_each(|daemon| daemon.kill_and_wait().unwrap());
    }

    pub fn start(&self) {
        self.up();
        self.wait_until_healthy();
    }

    pub fn wait_until_healthy(&self) {
        let begun = Instant::now();
        loop {
            let doctor = Ran::of(&mut self.command(&["doctor"]));
            if doctor.status == 0 {
                return;
            }
            // A disk that could not be opened does not come back.
            let has_dead_disk = self.ok(&["disk", "list"]).as_array().unwrap().iter().any(|d| d["state"] == "dead");
            assert!(!has_dead_disk && begun.elapsed() < PATIENCE, "{}{}", doctor.stdout, doctor.stderr);
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = levee(built(), Path::new(env!("CARGO_TARGET_TMPDIR")));
        command.arg("--dir").arg(self.dir()).args(args).stdin(Stdio::null());
        command
    }

    /// Runs a command that must succeed, and returns its JSON document.
    #[track_caller]
    pub fn ok(&self, args: &[&str]) -> Value {
        let ran = Ran::of(self.command(args).arg("--json"));
        assert_eq!(ran.status, 0, "levee {}: {}{}", args.join(" "), ran.stdout, ran.stderr);
        ran.json()
    }

    /// Returns the path of the volume's socket.
    pub fn attach(&self, volume: &str, node: &str) -> PathBuf {
        self.ok(&["volume", "attach", volume, "--node", node, "--timeout", "60s"])["socket"].as_str().unwrap().into()
    }

    /// A read that finds a bad copy succeeds and heals it, so only the logs tell.
    pub fn assert_nothing_was_healed(&self) {
        for log in std::fs::read_dir(self.dir().join("log")).unwrap() {
            let text = std::fs::read_to_string(log.unwrap().path()).unwrap();
            let report = text.lines().find(|line| line.contains("bad copy") || line.contains("their checksums"));
            assert_eq!(report, None, "a stored copy is bad");
        }
    }

    /// Damages the blocks of a stopped node that begin with `prefix`.
    pub fn damage_blocks(&self, node: &str, prefix: &[u8]) {
        let disk = File::options().read(true).write(true).open(self.dir().join(node).join("disk-1.img")).unwrap();
        let (mut start, mut damaged) = (vec![0; prefix.len()], 0);
        for offset in (0..disk.metadata().unwrap().len()).step_by(BLOCK) {
            disk.read_exact_at(&mut start, offset).unwrap();
            if start == prefix {
                disk.write_all_at(&[0xa5; 64], offset + 2000).unwrap();
                damaged += 1;
            }
        }
        assert!(damaged > 0, "{node} has no such block");
    }

    fn print_logs(&self) {
        for log in std::fs::read_dir(self.dir().join("log")).into_iter().flatten().flatten() {
            let text = std::fs::read_to_string(log.path()).unwrap_or_default();
            let lines: Vec<_> = text.lines().collect();
            eprintln!("--- {}\n{}", log.path().display(), lines[lines.len().saturating_sub(20)..].join("\n"));
        }
    }

    fn destroy(&self) {
        let owned = if self.lock.is_some() { self.root.clone() } else { self.dir() };
        for daemon in daemons_of(&owned).unwrap_or_default() {
            let _ = daemon.kill_and_wait();
        }
        let _ = std::fs::remove_dir_all(owned);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
        self.destroy();
    }
}

#[track_caller]
pub fn wait_for(what: &str, mut condition: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !condition() {
        assert!(begun.elapsed() < PATIENCE, "timed out waiting for {what}");
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn lock(port: u16) -> TcpListener {
    let begun = Instant::now();
    loop {
        match TcpListener::bind(format!("127.0.0.1:{port}")) {
            Ok(listener) => return listener,
            Err(e) => assert!(begun.elapsed() < PORTS_TIMEOUT, "port {port}: {e}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
