//! What operators see and do about disks and copies: against a meta server that answers as told.

use crate::support::script::*;
use levee_proto::api::{ConditionWord, VolumeRedundancy};
use serde_json::{Value, json};

const GIB: u64 = 1 << 30;

fn disk(id: u32, state: &str, replicas: u64, reason: Option<&str>) -> Value {
    json!({"id": id, "uuid": UUID, "node": id, "path": "/d", "capacity": 16 * GIB, "used": GIB, "shards": 1,
           "replicas": replicas, "state": state, "status": state, "reason": reason})
}

fn condition(kind: &str, word: &str, severity: &str) -> Value {
    json!({"kind": kind, "subject": "vm1", "word": word, "severity": severity,
           "since": "2026-12-24T03:00:00.000Z",
           "text": format!("vm1 is {word}"), "doing": ["start it again"]})
}

fn capacity(level: &str, detail: Value) -> Value {
    json!({"limits": {"over_provision_percent": 300, "warn_percent": 80, "full_percent": 95},
           "capacity": 48 * GIB, "provisioned": 96 * GIB, "provisionable": 144 * GIB,
           "used": 39 * GIB, "reported": 48 * GIB, "level": level, "detail": detail})
}

/// A cluster of one meta server, as `/v1/cluster` and the lists show it.
struct Seen {
    nodes: Vec<Value>,
    disks: Vec<Value>,
    volumes: Vec<Value>,
    conditions: Vec<Value>,
    capacity: Value,
}

impl Seen {
    fn well() -> Seen {
        Seen {
            nodes: (1..=3).map(|id| node(id, "http://127.0.0.1:1")).collect(),
            disks: (1..=3).map(|id| disk(id, "in-service", 4, None)).collect(),
            volumes: vec![volume(attachment(report("serving", Some("/run/vm1.sock"), None)))],
            conditions: vec![],
            capacity: capacity("fine", Value::Null),
        }
    }

    fn server(&self) -> Server {
        let healthy = self.conditions.iter().all(|c| c["severity"] == "info");
        let redundancy = &self.volumes[0]["redundancy"];
        let health = json!({"healthy": healthy, "summary": "3 of 3 nodes up", "conditions": self.conditions,
            "degraded_chunks": redundancy["degraded_chunks"], "waiting_chunks": redundancy["waiting_chunks"]});
        Server::start([
            leader(),
            ("GET /v1/health", ok(health)),
            ("GET /v1/nodes?limit=1000", ok(json!({"items": self.nodes}))),
            ("GET /v1/disks?limit=1000", ok(json!({"items": self.disks}))),
            ("GET /v1/volumes?limit=1000&images=true", ok(json!({"items": self.volumes}))),
            ("GET /v1/volumes?limit=1000&images=true&space=true", ok(json!({"items": self.volumes}))),
            ("GET /v1/volumes/vm1", ok(self.volumes[0].clone())),
            ("GET /v1/capacity", ok(self.capacity.clone())),
            ("GET /v1/replication-groups?limit=1000", ok(json!({ "items": [] }))),
            ("GET /v1/maintenance", ok(json!({"items": []}))),
            (
                "GET /v1/rebalance",
                ok(json!({"state": "none", "goal": "space", "moves": 0, "done": 0, "under_way": 0,
                "skipped": 0, "bytes": 0, "done_bytes": 0})),
            ),
        ])
    }

    /// The exit status, the text, and the document.
    fn doctor(&self) -> (i32, String, Value) {
        let server = self.server();
        let text = server.run(&["doctor"]);
        let document = server.run(&["doctor", "--json"]);
        assert_eq!(text.status, document.status);
        let document = document.json();
        assert_eq!(document["healthy"], text.status == 0, "{document}");
        (text.status, text.stdout.replace(&server.url, "URL"), document)
    }
}

#[test]
fn a_cluster_that_fills_up_is_told() {
    let mut seen = Seen::well();
    seen.capacity = capacity("warn", json!("the cluster fills up: 39 GiB of 48 GiB are used: add disks or nodes"));
    let server = seen.server();
    let shown = server.run(&["status"]).expect(0).stdout;
    assert!(shown.contains("Capacity      the cluster fills up"), "{shown}");
    assert_eq!(server.run(&["status", "--json"]).expect(0).json()["capacity"]["level"], "warn");
}

#[test]
fn limits_are_shown_and_changed() {
    let fine = || ok(capacity("fine", Value::Null));
    let server = Server::start([("GET /v1/capacity", fine()), ("PATCH /v1/capacity/limits", fine())]);
    let text = server.run(&["cluster", "limits"]).expect(0).stdout;
    assert!(
        text.contains("at most 3.00 times, 144 GiB") && text.contains("96 GiB in all copies (2.00 times)"),
        "{text}"
    );
    assert_eq!(server.asked(), ["GET /v1/capacity"]);
    let shown =
        server.run(&["cluster", "limits", "--warn", "70%", "--over-provision", "2.5", "--json"]).expect(0).json();
    assert_eq!(shown["limits"]["full_percent"], 95);
    server.run(&["cluster", "limits", "--full", "none"]).expect(0);
    let asked = server.asked();
    let bodies: Vec<Value> = asked[1..]
        .iter()
        .map(|line| serde_json::from_str(line.strip_prefix("PATCH /v1/capacity/limits ").expect("a change")).unwrap())
        .collect();
    assert_eq!(bodies, [json!({"over_provision": {"percent": 250}, "warn": {"percent": 70}}), json!({"full": "none"})]);
}

fn degraded() -> Value {
    let mut report = report("serving", None, None);
    report["healthy_chunks"] = 2.into();
    report["degraded_chunks"] = 2.into();
    report["waiting_chunks"] = 1.into();
    report["leaving_replicas"] = 1.into();
    report["copied_bytes"] = (3 * GIB).into();
    report["stall"] = json!({"requests": 3, "oldest_ms": 4200, "why": "copies are away"});
    report["degraded"] = json!([
        {"index": 5, "current": 1, "wanted": 3, "served": false, "behind": [
            {"node": 2, "disk": 2, "doing": "waiting to be compared with another copy", "missing_blocks": 7},
            {"node": 3, "disk": 3, "doing": "disk dead: waiting for re-replication", "missing_blocks": 0}]},
        {"index": 0, "current": 2, "wanted": 3, "served": true, "behind": []}
    ]);
    report
}

#[test]
fn a_well_cluster_is_told_in_a_line() {
    let (status, text, document) = Seen::well().doctor();
    assert_eq!(status, 0, "{text}");
    let open =
        "Note     the cluster is open to everybody who reaches it: `levee security enable --cluster URL` secures it";
    assert_eq!(text, format!("{open}\nAll is well: 3 of 3 nodes up.\n"));
    assert_eq!(document["secured"], false);
    assert_eq!((&document["problems"], &document["notes"]), (&json!([]), &json!([])));
}

/// Whatever the meta servers say is the matter is shown by all commands alike.
#[test]
fn every_condition_is_shown_by_doctor_and_status() {
    for word in ConditionWord::ALL {
        for (severity, list) in [("error", "problems"), ("warning", "problems"), ("info", "notes")] {
            let mut seen = Seen::well();
            seen.conditions = vec![condition("volume", &word.name(), severity)];
            let (found, text, document) = seen.doctor();
            assert_eq!(found, i32::from(list == "problems"), "{text}");
            let head = if list == "problems" { "Problem  " } else { "Note     " };
            assert!(text.contains(&format!("{head}vm1 is {}\n         start it again\n", word.name())), "{text}");
            let told = &document[list][0];
            assert_eq!(
                (&told["word"], &told["kind"], &told["subject"]),
                (&json!(word.name()), &json!("volume"), &json!("vm1"))
            );
            let status = seen.server().run(&["status"]).expect(0).stdout;
            let line = format!("Problem       vm1 is {}\n", word.name());
            assert_eq!(status.contains(&line), list == "problems", "{status}");
        }
    }
}

/// The copies may have come back since the last heartbeat.
#[test]
fn measure_asks_the_gateway_although_its_last_report_has_waiting_chunks() {
    let usage = json!({"event": "done", "provisioned": GIB, "written": 4096, "exclusive": 4096, "shared": 0,
                       "stored": 4096, "on_disks": 3 * 4096, "snapshots": []});
    let failure = json!({"event": "failed", "detail": "no copy of chunk 5 responds"});
    let daemon = Server::start([usage, failure].map(|event| ("POST /v1/volumes/vm1/usage", events(&[event]))));
    let mut seen = Seen::well();
    seen.nodes[0] = node(1, &daemon.url);
    seen.volumes = vec![volume(attachment(degraded()))];
    let server = seen.server();

    let shown = server.run(&["volume", "show", "vm1", "--json"]).expect(0).json();
    assert_eq!((&shown["usage"], daemon.asked()), (&Value::Null, vec![]), "a plain `show` does not wait for it");
    let measured = server.run(&["volume", "show", "vm1", "--measure", "--json"]).expect(0).json();
    assert_eq!(measured["usage"]["written"], 4096, "{measured}");
    let blocked = server.run(&["volume", "show", "vm1", "--measure", "--json"]).expect(0).json();
    assert_eq!((&blocked["usage"], &blocked["usage_unknown"]), (&Value::Null, &json!("no copy of chunk 5 responds")));
}

#[test]
fn ranges_below_their_copies_are_named_with_their_volume() {
    let mut seen = Seen::well();
    seen.volumes = vec![volume(attachment(degraded()))];
    seen.volumes[0]["redundancy"] =
        json!(VolumeRedundancy { chunks: 4, degraded_chunks: 2, waiting_chunks: 1, ..VolumeRedundancy::default() });
    let server = seen.server();
    let shown = server.run(&["volume", "show", "vm1"]).expect(0).stdout;
    for words in [
        "3 copies, writes acknowledged by 2",
        "2 below 3 copies, 1 of them without a quorum",
        "Repaired    3 GiB copied",
        "Repair      1 copy to be moved to other disks",
        "chunk 5 (256 MiB to 512 MiB, stripe 2 of 4): 1 of 3 copies, unavailable until more are reachable",
        "node-2, disk 2: waiting to be compared with another copy",
        "chunk 0 (0 B to 256 MiB, stripe 1 of 4): 2 of 3 copies",
        "Stalled     3 requests, the oldest for 4 s: copies are away",
    ] {
        assert!(shown.contains(words), "{words} is not in\n{shown}");
    }
    let status = server.run(&["status"]).expect(0).stdout;
    for words in ["2 chunks degraded, 1 of them unwritable", "1 stalled"] {
        assert!(status.contains(words), "{words} is not in\n{status}");
    }
    let status = server.run(&["status", "--json"]).expect(0).json();
    assert_eq!((&status["repair"]["degraded_chunks"], &status["repair"]["waiting_chunks"]), (&json!(2), &json!(1)));
    assert_eq!(status["volumes"]["stalled"], 1);
}

/// Soon, and with who is missing: nobody waits for a leader to find out that there is none.
#[test]
fn the_loss_of_most_meta_servers_is_told_by_those_that_are_left() {
    let dead = dead_url();
    let members = json!([{"id": 1, "url": "http://127.0.0.1:2"}, {"id": 2, "url": dead, "silent_ms": 65_000}]);
    let answer = json!({"cluster": UUID, "member": 3, "leader": null, "members": members, "applied": 5,
                        "leaderless_ms": 61_000});
    let server = Server::start([("GET /v1/cluster", ok(answer))]);
    for command in ["status", "doctor"] {
        let ran = server.run(&[command]).expect(1);
        for words in [
            "the meta servers have had no leader for 61 s",
            "1 of 3 answer, and a majority is needed",
            "at http://127.0.0.1:1 does not answer (connection refused); last heard by the others 65 s ago",
            "attached volumes keep working",
        ] {
            assert!(ran.stdout.contains(words), "{words} is not in\n{}", ran.stdout);
        }
    }
    assert!(server.run(&["meta", "list"]).expect(1).stdout.contains("no leader"));
    let status = server.run(&["status", "--json"]).expect(1).json();
    assert_eq!((status.get("leader"), status.get("error")), (Some(&Value::Null), None));
    assert!(server.asked().iter().all(|line| line == "GET /v1/cluster"), "{:?}", server.asked());
}

#[test]
fn a_volume_in_repair_is_detached_to_its_users() {
    let mut at = attachment(report("serving", None, None));
    at["repair"] = true.into();
    let mut seen = Seen::well();
    seen.volumes = vec![volume(at.clone())];
    seen.volumes[0]["status"] = "detached (being repaired on node-1)".into();
    let server = seen.server();
    let list = server.run(&["volume", "list"]).expect(0).stdout;
    assert!(list.contains("detached (being repaired on node-1)"), "{list}");
    assert_eq!(server.run(&["status", "--json"]).expect(0).json()["volumes"]["attached"], 0);
    let qemu = server.run(&["qemu", "vm1"]).expect(1);
    assert!(qemu.stderr.contains("is not attached"), "{}", qemu.stderr);
    let detach = Server::start([("POST /v1/volumes/vm1/detach", ok(volume(at)))]);
    let done = detach.run(&["volume", "detach", "vm1", "--json"]).expect(0).json();
    assert_eq!(done, json!({"volume": "vm1", "detached": true}));
}

/// The meta server hears with the next heartbeat that a guest has left.
#[test]
fn detach_is_retried_while_the_volume_still_counts_as_in_use() {
    let route = "POST /v1/volumes/vm1/detach";
    let is_retried = || {
        let server = Server::start([(route, problem(409, "conflict", "in use")), (route, ok(volume(Value::Null)))]);
        server.run(&["volume", "detach", "vm1"]).status == 0
    };
    // On a busy machine, the first response alone can take longer than the command retries.
    assert!((0..20).any(|_| is_retried()));
}

#[test]
fn disks_are_drained_taken_back_and_given_up() {
    let server = |state: &str| {
        Server::start([
            ("POST /v1/disks/2/state", ok(disk(2, state, 12, None))),
            ("GET /v1/disks?limit=1000", ok(json!({"items": [disk(2, state, 12, None)]}))),
            ("GET /v1/nodes?limit=1000", ok(json!({"items": [node(2, "http://127.0.0.1:1")]}))),
        ])
    };
    for (command, state, words) in [
        ("drain", "draining", "Disk 2 of node-2 is being drained: 12 copies"),
        ("undrain", "in-service", "Disk 2 of node-2 is in service"),
        ("fail", "dead", "Disk 2 of node-2 is dead"),
    ] {
        let server = server(state);
        let ran = server.run(&["disk", command, "2", "--reason", "SMART"]).expect(0);
        assert!(ran.stdout.contains(words), "{}", ran.stdout);
        let change = format!(r#"POST /v1/disks/2/state {{"state":"{state}","reason":"SMART"}}"#);
        assert!(server.asked().contains(&change), "{:?}", server.asked());
        assert_eq!(server.run(&["disk", command, "2", "--json"]).expect(0).json()["state"], state);
    }
    let list = Server::start([
        ("GET /v1/disks?limit=1000", ok(json!({"items": [disk(2, "draining", 1, Some("SMART"))]}))),
        ("GET /v1/nodes?limit=1000", ok(json!({"items": [node(2, "http://127.0.0.1:1")]}))),
    ]);
    let text = list.run(&["disk", "list"]).expect(0).stdout;
    assert!(text.contains("draining") && text.contains("SMART"), "{text}");
}

/// Such servers overlook missing copies, and the first ones have no trash.
#[test]
fn meta_servers_that_are_too_old_are_refused() {
    for version in [None, Some("0.1.0"), Some("0.3.0")] {
        let server = Server::start([leader_of(version)]);
        for command in [&["status"][..], &["doctor"], &["volume", "delete", "vm1"], &["volume", "delete", "a", "b"]] {
            let ran = server.run(command).expect(1);
            assert!(ran.stderr.contains("meta server 1 is too old"), "{}", ran.stderr);
        }
        assert!(server.asked().iter().all(|line| line == "GET /v1/cluster"), "{:?}", server.asked());
        let listed = server.run(&["version", "--json"]).expect(0).json();
        assert_eq!(listed[1], json!({"name": "meta server 1", "version": version, "commit": null}));
    }
    for version in ["0.4.0", "0.10.1", "1.0.0-rc.1"] {
        let server = Server::start([leader_of(Some(version)), ("DELETE /v1/volumes/vm1", ok(Value::Null))]);
        server.run(&["volume", "delete", "vm1"]).expect(0);
    }
}
