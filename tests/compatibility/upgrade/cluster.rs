//! An unpacked fixture, run by today's programs.
//!
//! The meta servers' state holds the daemons' addresses, so a fixture runs on the ports that it was made with. Fixtures
//! with the same ports take turns.

use levee_harness::command::{Ran, built, levee};
use levee_harness::ports::LOCK_PORT_OFFSET;
use serde_json::Value;
use std::net::TcpListener;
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
    _lock: TcpListener,
}

impl Cluster {
    pub fn unpack(archive: &Path) -> Cluster {
        let layout = Ran::of(Command::new("tar").arg("-xOJf").arg(archive).arg("cluster/cluster.json")).expect(0);
        let base_port = layout.json()["base_port"].as_u64().unwrap();
        let cluster = Cluster {
            root: Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("u{base_port}")),
            _lock: lock(base_port + u64::from(LOCK_PORT_OFFSET)),
        };
        cluster.destroy();
        std::fs::create_dir_all(&cluster.root).unwrap();
        Ran::of(Command::new("tar").args(["--no-same-owner", "-mxJf"]).arg(archive).current_dir(&cluster.root))
            .expect(0);
        cluster
    }

    pub fn start(&self) {
        self.ok(&["up", "--detach"]);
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
        command.arg("--dir").arg(self.root.join("cluster")).args(args).stdin(Stdio::null());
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

    fn print_logs(&self) {
        for log in std::fs::read_dir(self.root.join("cluster/log")).into_iter().flatten().flatten() {
            let text = std::fs::read_to_string(log.path()).unwrap_or_default();
            let lines: Vec<_> = text.lines().collect();
            eprintln!("--- {}\n{}", log.path().display(), lines[lines.len().saturating_sub(20)..].join("\n"));
        }
    }

    fn destroy(&self) {
        for daemon in levee_harness::process::daemons_of(&self.root).unwrap_or_default() {
            let _ = daemon.kill_and_wait();
        }
        let _ = std::fs::remove_dir_all(&self.root);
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

fn lock(port: u64) -> TcpListener {
    let begun = Instant::now();
    loop {
        match TcpListener::bind(format!("127.0.0.1:{port}")) {
            Ok(listener) => return listener,
            Err(e) => assert!(begun.elapsed() < PORTS_TIMEOUT, "port {port}: {e}"),
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
