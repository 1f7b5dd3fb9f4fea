//! Help by task, and the node that `levee volume attach` chooses.

use crate::support::http::Response;
use crate::support::script::{Server, attachment, dead_url, node, ok, problem, run, serving, volume};
use crate::support::{Ran, built, careful};
use serde_json::{Value, json};

/// Not an address of this host. Nothing is sent to it.
const ELSEWHERE: &str = "http://192.0.2.1:7500";
const LOOK: &str = "GET /v1/volumes/vm1";
const TO_THIS_HOST: &str = r#"POST /v1/volumes/vm1/attach {"node":"node-1"}"#;
const TO_ANY: &str = r#"POST /v1/volumes/vm1/attach {"node":null}"#;

#[test]
fn help_has_groups_however_it_is_reached() {
    for (args, status, heading) in [
        (&["--help"][..], 0, "Monitoring commands:\n  status "),
        (&["-h"], 0, "Monitoring commands:\n  status "),
        (&["help"], 0, "Monitoring commands:\n  status "),
        (&["volume", "--help"], 0, "Everyday commands:\n  create "),
        (&["help", "volume"], 0, "Everyday commands:\n  create "),
        (&["volume"], 2, "Everyday commands:\n  create "),
    ] {
        let ran = run(args, &dead_url()).expect(status);
        let help = ran.stdout + &ran.stderr;
        assert!(help.contains(heading) && !help.contains("Commands:"), "{args:?}: {help}");
        assert!(help.contains("<COMMAND>") && help.contains("Global options:"), "{args:?}: {help}");
    }
}

#[test]
fn manual_pages_and_completions_have_the_grouped_commands() {
    let dir = tempfile::tempdir().unwrap();
    Ran::of(careful(built(), dir.path()).args(["--write-pages", "."])).expect(0);
    for page in ["levee-volume-attach.1", "levee-node-replace.1", "levee-support-bundle.1"] {
        assert!(dir.path().join("man1").join(page).exists(), "{page}");
    }
    assert!(run(&["completion", "fish"], &dead_url()).expect(0).stdout.contains("accept-loss"));
}

/// The requests about the volume, up to the last one to attach it.
fn attach(nodes: Response, before: Value, first_response: Response) -> Vec<String> {
    let server = Server::start([
        ("GET /v1/nodes?limit=1000", nodes),
        ("GET /v1/volumes/vm1", ok(volume(before))),
        ("GET /v1/volumes/vm1", serving()),
        ("POST /v1/volumes/vm1/attach", first_response),
        ("POST /v1/volumes/vm1/attach", serving()),
    ]);
    server.run(&["volume", "attach", "vm1"]).expect(0);
    let mut asked = server.asked();
    asked.truncate(asked.iter().rposition(|line| line.starts_with("POST")).unwrap() + 1);
    asked.retain(|line| line.contains("vm1"));
    asked
}

#[test]
fn attach_prefers_a_node_of_this_host_that_can_serve() {
    // What a project's token is told.
    let daemon = Server::start([("GET /v1/status", problem(403, "forbidden", "this needs the role viewer"))]);
    let with = |here: Value| ok(json!({"items": [here, node(2, ELSEWHERE)]}));
    let (here, attached) = (|| node(1, &daemon.url), || attachment(Value::Null));
    assert_eq!(attach(with(here()), Value::Null, serving()), [LOOK, TO_THIS_HOST]);
    assert_eq!(attach(with(here()), attached(), serving()), [LOOK, TO_ANY]);
    let full = problem(409, "conflict", "it has reached its limit");
    assert_eq!(attach(with(here()), Value::Null, full), [LOOK, TO_THIS_HOST, TO_ANY]);
    let after_election = |url| {
        let mut node = node(1, url);
        node["state"] = "unknown".into();
        with(node)
    };
    let status = json!({"name": "node-1", "node": 1, "incarnation": "00000000-0000-0000-0000-000000000001", "pid": 1,
                        "uptime_ms": 1, "volumes": [], "disks": []});
    let answering = Server::start([("GET /v1/status", ok(status))]);
    assert_eq!(attach(after_election(&answering.url), Value::Null, serving()), [LOOK, TO_THIS_HOST]);

    let mut draining = here();
    draining["draining"] = true.into();
    for (case, nodes) in [
        ("draining", with(draining)),
        ("unknown, and may not be asked", after_election(&daemon.url)),
        ("just died", with(node(1, &dead_url()))),
        ("all are here", ok(json!({"items": [here(), node(2, &daemon.url)]}))),
        ("not listed", problem(403, "forbidden", "this needs the role viewer")),
    ] {
        assert_eq!(attach(nodes, attached(), serving()), [TO_ANY], "{case}");
    }
}
