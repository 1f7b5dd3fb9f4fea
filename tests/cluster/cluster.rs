//! The harness's cluster on free ports, with commands that assert their outcome.

use levee_harness::cluster as harness;
use levee_harness::command::{Ran, built, careful, levee};
use levee_harness::http::Endpoint;
use levee_harness::ports::{self, Ports};
use levee_harness::sites::{self, Site};
use levee_proto::api::without_request_id;
use serde_json::Value;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

pub const MIB: u64 = 1 << 20;
/// How long anything may take that is waited for. Only a test that fails waits so long.
pub const PATIENCE: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(50);

/// One cluster at a time: they are heavy, and `cargo test` runs tests as threads of one process. For nextest,
/// `.config/nextest.toml` says how many.
static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// A running cluster. Dropping it ends its daemons and deletes its folder. If the test is killed, the next
/// one that gets its ports does.
pub struct Cluster {
    pub dir: PathBuf,
    daemons: harness::Cluster,
    ports: Ports,
    _alone: MutexGuard<'static, ()>,
}

impl Cluster {
    /// `levee up` with these options besides folder and ports.
    pub fn start(options: &[&str]) -> Cluster {
        let alone = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
        let ports = ports::reserve(|base| destroy(&folder(base)));
        let dir = folder(ports.base);
        let daemons = harness::Cluster::create_with_options(&dir, ports.base, options);
        let daemons = daemons.unwrap_or_else(|error| panic!("{error:#}\n{}", logs(&dir)));
        Cluster { dir, daemons, ports, _alone: alone }
    }

    /// A command to this cluster, with `--json`.
    pub fn run(&self, args: &[&str]) -> Ran {
        Ran::of(command(&self.dir).args(args).arg("--json"))
    }

    /// A command as a person gives it who does not say that losses are meant.
    pub fn careful(&self, args: &[&str]) -> Ran {
        let mut command = careful(built(), Path::new(env!("CARGO_TARGET_TMPDIR")));
        Ran::of(command.arg("--dir").arg(&self.dir).stdin(Stdio::null()).args(args))
    }

    /// A command to this cluster, to be started.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = command(&self.dir);
        command.args(args);
        command
    }

    /// A command that succeeds; its document.
    #[track_caller]
    pub fn ok(&self, args: &[&str]) -> Value {
        self.run(args).expect(0).json()
    }

    /// Like `ok`, but returns `None` if the error contains `transient`, so that `until` can retry the command.
    #[track_caller]
    pub fn try_ok(&self, args: &[&str], transient: &str) -> Option<Value> {
        let ran = self.run(args);
        if ran.status == 1 && ran.stderr.contains(transient) {
            return None;
        }
        Some(ran.expect(0).json())
    }

    /// Repeats a `status` or `doctor` command with `--json` until it finds a leader. These commands give a meta server
    /// only a second to respond.
    #[track_caller]
    pub fn with_leader(&self, run: impl Fn() -> Ran) -> Ran {
        self.until("a response from the leader", |_| {
            let ran = run();
            let document = ran.json();
            // Both commands report `secured` only if there is a leader.
            let is_leaderless = document["error"].is_null() && document["secured"].is_null();
            let is_unreachable = document["error"]["kind"] == "unreachable";
            (!is_leaderless && !is_unreachable).then_some(ran)
        })
    }

    /// The document of `levee status`, once there is a leader.
    #[track_caller]
    pub fn status(&self) -> Value {
        self.with_leader(|| self.run(&["status"])).expect(0).json()
    }

    /// The outcome of `levee doctor`, once there is a leader.
    #[track_caller]
    pub fn doctor(&self) -> Ran {
        self.with_leader(|| self.run(&["doctor"]))
    }

    /// A command as a person gives it, that fails: one line on standard error. Returns it as programs get it.
    #[track_caller]
    pub fn refused(&self, args: &[&str], status: i32) -> String {
        // Advice for a person also names the cluster, so that it can be pasted.
        let plain = |text: &str| without_request_id(text).replace(&format!(" --dir {}`", self.dir.display()), "`");
        let end = Instant::now() + PATIENCE;
        loop {
            let ran = Ran::of(command(&self.dir).args(args)).expect(status);
            assert_eq!(ran.stdout, "", "{args:?}: {}", ran.stderr);
            let line = ran.stderr.trim_end();
            assert!(line.starts_with("levee: ") && !line.contains('\n'), "{args:?}: {line}");
            // A program gets the same in its document.
            let document = self.run(args).expect(status).json();
            let detail = document["error"]["detail"].as_str().unwrap_or_else(|| panic!("{args:?}: {document}"));
            let (for_program, for_person) = (plain(detail), plain(&line["levee: ".len()..]));
            if for_program == for_person {
                return format!("levee: {detail}");
            }
            // A heartbeat between the two runs can change the figures in a message.
            assert!(Instant::now() < end, "{args:?}: {for_program:?} with --json, and {for_person:?} without");
        }
    }

    /// Starts what does not run.
    pub fn up(&self) {
        self.ok(&["up", "--detach"]);
    }

    pub fn create(&self, name: &str, options: &[&str]) {
        self.ok(&[&["volume", "create", name], options].concat());
    }

    /// Attaches a volume; the path of its socket.
    pub fn attach(&self, name: &str, node: &str) -> PathBuf {
        let served = self.daemons.attach_at(name, node).unwrap_or_else(|error| panic!("{error:#}"));
        assert_eq!(served.node, node);
        served.socket
    }

    /// Detaches a volume without `--force`. It counts as in use until a heartbeat reports that its guest has left.
    #[track_caller]
    pub fn detach(&self, name: &str) {
        self.until("the guest's disconnection", |c| c.try_ok(&["volume", "detach", name], "is in use: "));
    }

    pub fn volume(&self, name: &str) -> Value {
        self.ok(&["volume", "show", name])
    }

    /// What the volume's gateway reports; null if there is none.
    pub fn report(&self, name: &str) -> Value {
        self.volume(name)["attachment"]["report"].clone()
    }

    #[track_caller]
    pub fn until_served(&self, name: &str) {
        self.until("the volume is served", |c| (c.report(name)["state"] == "serving").then_some(()));
    }

    #[track_caller]
    pub fn until_down(&self, node: &str) {
        let is_down = |n: &Value| n["name"] == node && n["state"] == "down";
        self.until("the node counts as down", |c| {
            c.ok(&["node", "list"]).as_array()?.iter().any(is_down).then_some(())
        });
    }

    pub fn disks(&self) -> Vec<Value> {
        self.ok(&["disk", "list"]).as_array().unwrap().clone()
    }

    /// What `levee disk list` says about [`Cluster::disk`].
    pub fn disk_of(&self, node: &str) -> Value {
        let (path, disks) = (self.disk(node), self.disks());
        let found = disks.iter().find(|disk| disk["path"].as_str() == path.to_str());
        found.unwrap_or_else(|| panic!("no disk of {node} in {disks:?}")).clone()
    }

    pub fn log(&self, daemon: &str) -> String {
        std::fs::read_to_string(self.dir.join(format!("log/{daemon}.log"))).unwrap()
    }

    /// What a verification of all copies says, whether they are equal or not.
    pub fn verify(&self, name: &str) -> Value {
        let ran = self.run(&["volume", "verify", name, "--timeout", "60s"]);
        let verdict = ran.json();
        assert_eq!(ran.status, if verdict["equal"] == true { 0 } else { 1 }, "{verdict}\n{}", ran.stderr);
        verdict
    }

    #[track_caller]
    pub fn verify_equal(&self, name: &str) {
        let verdict = self.verify(name);
        assert_eq!(verdict["equal"], true, "{verdict}");
    }

    /// Kills one daemon and waits until it is gone.
    pub fn kill(&self, name: &str) {
        self.ok(&["down", name, "--kill"]);
    }

    pub fn daemon(&self, name: &str) -> levee_harness::process::Daemon {
        self.daemons.daemons().unwrap().into_iter().find(|daemon| daemon.name == name).unwrap()
    }

    /// Kills all daemons at once, as a power failure would end them.
    pub fn kill_all(&self) {
        let daemons = self.daemons.daemons().unwrap();
        daemons.iter().for_each(|daemon| daemon.kill().unwrap());
        // Also waits until all of them are gone.
        self.ok(&["down", "--kill"]);
    }

    /// The file that is a node's disk.
    pub fn disk(&self, node: &str) -> PathBuf {
        self.dir.join(node).join("disk-1.img")
    }

    /// Where the socket of a volume is.
    pub fn socket(&self, volume: &str) -> PathBuf {
        self.dir.join("run").join(format!("{volume}.sock"))
    }

    pub fn meta_url(&self, id: u16) -> String {
        format!("https://127.0.0.1:{}", self.ports.base + id - 1)
    }

    /// Values of a node's metrics, by name and labels.
    pub fn metric_values(&self, node: &str) -> BTreeMap<String, f64> {
        let text = self.metrics(Some(node));
        let lines = text.lines().filter_map(|line| line.rsplit_once(' '));
        lines.filter_map(|(name, value)| Some((name.to_string(), value.parse().ok()?))).collect()
    }

    /// The metrics of a node, or else of the first meta server.
    pub fn metrics(&self, node: Option<&str>) -> String {
        let meta = Endpoint::of_cluster(&self.dir, &self.meta_url(1)).unwrap();
        let daemon = node.map(|node| meta.daemon(node).unwrap());
        let answer = daemon.unwrap_or(meta).ask("GET", "/metrics", "", PATIENCE).unwrap();
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer.text().into()
    }

    /// Asks again until the answer is there.
    #[track_caller]
    pub fn until<T>(&self, what: &str, mut look: impl FnMut(&Cluster) -> Option<T>) -> T {
        let begun = Instant::now();
        loop {
            if let Some(found) = look(self) {
                return found;
            }
            assert!(begun.elapsed() < PATIENCE, "waited too long: {what}\n{}", logs(&self.dir));
            std::thread::sleep(LOOK);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", logs(&self.dir));
        }
        destroy(&self.dir);
    }
}

/// Runs a test on two clusters that are joined by replicators.
pub fn with_sites(test: impl FnOnce(&mut [Site; 2])) {
    let _alone = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    let ports = [(); 2].map(|()| ports::reserve(|base| destroy(&folder(base))));
    let start = |ports: &Ports| {
        harness::Cluster::create_with_options(&folder(ports.base), ports.base, &["--disk-size", "1G"]).unwrap()
    };
    let outcome =
        catch_unwind(AssertUnwindSafe(|| test(&mut sites::join(start(&ports[0]), start(&ports[1])).unwrap())));
    for dir in ports.iter().map(|ports| folder(ports.base)) {
        if outcome.is_err() {
            eprintln!("{}", logs(&dir));
        }
        destroy(&dir);
    }
    outcome.unwrap_or_else(|panic| resume_unwind(panic));
}

/// The end of every daemon's log, for a test that fails.
fn logs(dir: &Path) -> String {
    let Ok(logs) = std::fs::read_dir(dir.join("log")) else { return String::new() };
    let paths = logs.flatten().map(|entry| entry.path());
    let tail = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let lines: Vec<_> = text.lines().rev().take(20).collect();
        format!("--- {}\n{}\n", path.display(), lines.into_iter().rev().collect::<Vec<_>>().join("\n"))
    };
    paths.map(tail).collect()
}

fn folder(base_port: u16) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("c{base_port}"))
}

fn command(dir: &Path) -> Command {
    let mut command = levee(built(), Path::new(env!("CARGO_TARGET_TMPDIR")));
    command.arg("--dir").arg(dir).stdin(Stdio::null());
    command
}

/// Ends a cluster and deletes it, whatever state it is in.
fn destroy(dir: &Path) {
    if dir.join("cluster.json").exists() {
        let _ = command(dir).args(["down", "--kill", "--destroy"]).output();
    }
    let _ = std::fs::remove_dir_all(dir);
}
