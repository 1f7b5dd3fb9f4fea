//! Runs `steps.txt` on a real cluster, and notes exit statuses, JSON fields and metrics.

use crate::compare::Facts;
use crate::{json, openapi};
use levee_harness::command::careful;
use levee_harness::http::Endpoint;
use levee_harness::load::{self, LoadOptions, Pattern, Until};
use levee_harness::ports::{self, Ports};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Only a run that fails waits so long.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);
const LOAD_REQUESTS: u64 = 64;
/// For the secured cluster.
const FLEET: &str = r#"[[cluster]]
name = "east"
meta = ["https://127.0.0.1:{port}"]
token-file = "levee-data/admin.token"
labels = { region = "eu" }
"#;
/// Fields that come and go with load, repair and heartbeats. The OpenAPI documents have them, except for `slowest`.
const VOLATILE: [&str; 8] = ["attachment", "hot", "job", "rdma_links", "remark", "since", "slowest", "tcp_links"];
/// A metric that has samples only now and then.
const VOLATILE_SERIES: &str = "levee_volume_hot_chunk_requests_per_second";

pub struct Run {
    pub facts: Facts,
    /// The OpenAPI documents, by file name.
    pub documents: BTreeMap<&'static str, Value>,
}

pub fn run(programs: &Path) -> Run {
    let cluster = Cluster::start(programs);
    let document = |name| (name, cluster.meta().get(&format!("/v1/{name}")).unwrap());
    let documents = openapi::DOCUMENTS.into_iter().map(document).collect();
    let (mut facts, mut loaded) = (Facts::new(), None);
    for step in include_str!("steps.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        loaded = step.strip_prefix("load ").or(loaded.filter(|_| step.contains(" until ")));
        facts.extend(cluster.step(step, loaded));
    }
    Run { facts, documents }
}

/// Dropping it kills the daemons and deletes the directory.
struct Cluster {
    levee: PathBuf,
    /// Commands run here. The cluster is in `levee-data`, their default.
    dir: PathBuf,
    ports: Ports,
}

fn dir_of(base_port: u16) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("surface-{base_port}"))
}

fn destroy(levee: &Path, dir: &Path) {
    if dir.exists() {
        let _ = careful(levee, dir).args(["down", "--kill"]).output();
        let _ = fs::remove_dir_all(dir);
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        destroy(&self.levee, &self.dir);
    }
}

impl Cluster {
    fn start(programs: &Path) -> Cluster {
        let levee = programs.join("levee");
        let ports = ports::reserve(|base| destroy(&levee, &dir_of(base)));
        let cluster = Cluster { levee, dir: dir_of(ports.base), ports };
        fs::create_dir_all(cluster.dir.join("disks")).unwrap();
        fs::write(cluster.dir.join("data"), vec![7; 1 << 16]).unwrap();
        fs::write(cluster.dir.join("fleet.toml"), cluster.expand(FLEET)).unwrap();
        let up = "levee up --detach --nodes 2 --disk-size 8G --base-port {port} --insecure --allow-format {dir}/disks";
        let output = cluster.command(up).output().unwrap();
        assert!(output.status.success(), "{up}: {}", String::from_utf8_lossy(&output.stderr));
        // The leader enables features a moment after the nodes have joined.
        cluster.step("GET /v1/members until .features[] string", None);
        cluster
    }

    fn meta(&self) -> Endpoint {
        Endpoint::of_cluster(&self.dir.join("levee-data"), &format!("http://127.0.0.1:{}", self.ports.base)).unwrap()
    }

    fn expand(&self, text: &str) -> String {
        text.replace("{dir}", self.dir.to_str().unwrap()).replace("{port}", &self.ports.base.to_string())
    }

    /// `loaded`: the volume whose load the step waits to see. Rates cover only recent requests, so it is repeated.
    fn step(&self, line: &str, loaded: Option<&str>) -> Facts {
        let (step, awaited) = line.split_once(" until ").unwrap_or((line, ""));
        let begun = Instant::now();
        loop {
            let mut facts = match step.split_once(' ') {
                Some(("load", volume)) => self.load(volume),
                Some(("GET" | "POST" | "PUT" | "PATCH" | "DELETE", _)) => self.request(step),
                _ => self.execute(step),
            };
            let is_awaited = |fact: &String| !awaited.is_empty() && fact.ends_with(awaited);
            // A field that never appears is missing from the facts, where the comparison names it.
            if awaited.is_empty() || facts.iter().any(is_awaited) || begun.elapsed() > TIMEOUT {
                facts.retain(|fact| is_awaited(fact) || !is_volatile(fact));
                return facts;
            }
            std::thread::sleep(POLL);
            if let Some(volume) = loaded {
                self.load(volume);
            }
        }
    }

    fn load(&self, volume: &str) -> Facts {
        let socket = self.dir.join(format!("levee-data/run/{volume}.sock"));
        let (pattern, until, area) = (Pattern::Randrw, Until::Requests(LOAD_REQUESTS), Some(1 << 16));
        let done = load::run(&LoadOptions { area, ..LoadOptions::new(socket, pattern, 1, until) });
        done.iter().map(|_| format!("load {volume} | is served at run/{volume}.sock")).collect()
    }

    /// `[VARIABLE=VALUE] levee ARGUMENT... [< FILE] [> FILE]`
    fn command(&self, step: &str) -> Command {
        let mut command = careful(&self.levee, &self.dir);
        command.env("LEVEE_YES", "1").stdin(Stdio::null());
        let mut words = step.split(' ').map(|word| self.expand(word));
        for setting in words.by_ref().take_while(|word| word != "levee") {
            command.envs(setting.split_once('='));
        }
        while let Some(word) = words.next() {
            match word.as_str() {
                "<" => command.stdin(File::open(self.dir.join(words.next().unwrap())).unwrap()),
                ">" => command.stdout(File::create(self.dir.join(words.next().unwrap())).unwrap()),
                _ => command.arg(word),
            };
        }
        command.args((!step.contains(" > ")).then_some("--json"));
        command
    }

    fn execute(&self, step: &str) -> Facts {
        let output = self.command(step).output().unwrap();
        let status = output.status.code().unwrap_or(-1);
        // Shown if the test fails.
        println!("{step}: exit {status} {}", String::from_utf8_lossy(&output.stderr).trim_end());
        let words = step.split(' ').skip_while(|word| *word != "levee").take(3);
        let name = words.take_while(|word| !word.starts_with('-')).collect::<Vec<_>>().join(" ");
        let mut facts = documents(&name, step, &output.stdout);
        facts.insert(format!("{step} | exit {status}"));
        facts
    }

    /// `METHOD [NODE]PATH [BODY]`
    fn request(&self, step: &str) -> Facts {
        let mut words = step.splitn(3, ' ');
        let (method, target, body) = (words.next().unwrap(), words.next().unwrap(), words.next().unwrap_or_default());
        let (node, path) = target.split_at(target.find('/').unwrap());
        let endpoint = if node.is_empty() { self.meta() } else { self.meta().daemon(node).unwrap() };
        let response = endpoint.ask(method, path, &self.expand(body), TIMEOUT).unwrap();
        let text = response.text();
        println!("{step}: status {} {}", response.status, if response.status < 300 { "" } else { &text });
        let name = format!("{method} {}", target.split('?').next().unwrap());
        let mut facts =
            if path == "/metrics" { metrics(&name, &text) } else { documents(&name, step, text.as_bytes()) };
        facts.insert(format!("{step} | status {}", response.status));
        facts
    }
}

fn is_volatile(fact: &str) -> bool {
    let mut fields = fact.split('.').skip(1).filter_map(|rest| rest.split(['[', ' ']).next());
    fields.any(|field| VOLATILE.contains(&field)) || fact.contains(&format!("{VOLATILE_SERIES} has the label"))
}

/// The fields of a stream of JSON documents belong to the command; the kind of an error belongs to the step.
fn documents(name: &str, step: &str, output: &[u8]) -> Facts {
    let mut facts = Facts::new();
    for document in serde_json::Deserializer::from_slice(output).into_iter::<Value>().map_while(Result::ok) {
        let problem = if document["status"].is_number() { &document } else { &document["error"] };
        facts.extend(problem["kind"].as_str().map(|kind| format!("{step} | error {kind}")));
        // Errors look the same for all commands.
        let is_only_error =
            document["status"].is_number() || document.as_object().is_some_and(|all| all.keys().eq(["error"]));
        let name = if is_only_error { name.split(' ').next().unwrap() } else { name };
        facts.extend(json::fields(&document).iter().map(|field| format!("{name} | {field}")));
    }
    facts
}

/// Names, types and labels in the text format of Prometheus.
fn metrics(name: &str, text: &str) -> Facts {
    let mut facts = Facts::new();
    for line in text.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            facts.insert(format!("{name} | {declared}"));
        } else if let Some((series, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let labels = labels.split("\",").filter_map(|label| Some(label.split_once('=')?.0));
            facts.extend(labels.map(|label| format!("{name} | {series} has the label {label}")));
        }
    }
    facts
}
