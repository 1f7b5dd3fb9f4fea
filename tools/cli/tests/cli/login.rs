//! Tokens on the command line: wrong input, and where a token is never sent.

use crate::support::script::{Server, dead_url, ok, problem, run};
use crate::support::{Ran, built, careful};
use serde_json::json;
use std::io::Read;
use std::net::TcpListener;
use std::path::Path;

fn token() -> String {
    format!("levee_{}_{}", "a".repeat(32), "b".repeat(64))
}

/// Runs a command line in a directory that also holds its login.
fn run_in(dir: &Path, line: &str) -> Ran {
    Ran::of(careful(built(), dir).args(line.split(' ')))
}

fn write_login(dir: &Path, text: &str) {
    std::fs::create_dir_all(dir.join("config/levee")).unwrap();
    std::fs::write(dir.join("config/levee/login.json"), text).unwrap();
}

#[test]
fn wrong_input_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in [("good", token().as_str()), ("short", &token()[..90]), ("oidc", "bbbb.bbbb.bbbb")] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let server = Server::start([("GET /v1/security", ok(json!({"stage": "open", "authorities": [], "daemons": []})))]);
    for (line, status, part) in [
        ("token create a", 2, "--role"),
        ("token create a --role root", 2, "viewer, operator or admin"),
        ("token create a --role admin --expires 0", 2, "at least 1s"),
        ("token revoke ../volumes/a", 2, "a name consists of"),
        ("node token a/b", 2, "a name consists of"),
        ("meta token 0", 2, "<ID>"),
        ("audit --after yesterday", 2, "--after"),
        ("security revoke host-3", 2, "meta/ID or node/NAME"),
        ("security revoke node/host-3", 2, "add --yes"),
        ("security ca show", 1, "levee security enable"),
        ("security ca switch", 1, "levee security enable"),
        ("security enable --token-out good", 1, "is not overwritten"),
        ("security enable --token-out none/token", 1, "cannot save the token"),
        ("up --insecure --trusted-network", 2, "--trusted-network"),
        ("login", 1, "standard input does not hold a token"),
        ("login --token-file none", 1, "cannot read none"),
        ("login --token-file oidc", 2, "needs --ca-file"),
        ("whoami --token-file short", 1, "short does not hold a token"),
        ("whoami --token-file /dev/zero", 1, "is larger than"),
        ("whoami --token-file good --ca-file good", 1, "levee security ca show"),
    ] {
        let ran = run_in(dir.path(), &format!("{line} --cluster {}", server.url)).expect(status);
        assert!(ran.stderr.contains(part) && !ran.stderr.contains("bbbb"), "{line}: {}", ran.stderr);
        assert!(ran.stdout.is_empty() && (status == 2 || ran.stderr.lines().count() == 1), "{line}: {}", ran.stderr);
    }
    assert!(server.asked().iter().all(|line| line == "GET /v1/security"), "{:?}", server.asked());
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 3);
}

#[test]
fn help_has_examples() {
    let commands = "login,logout,whoami,audit,token create,token list,token revoke,node token,meta token,\
                    security status,security enable,security revoke,security ca show,security ca switch";
    for command in commands.split(',') {
        assert!(run_in(Path::new("/"), &format!("{command} --help")).expect(0).stdout.contains("Example"), "{command}");
    }
}

#[test]
fn a_token_is_not_sent_without_tls() {
    const TLS_HANDSHAKE: u8 = 22;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = std::thread::spawn(move || {
        let mut first = [0];
        listener.accept().unwrap().0.read_exact(&mut first).unwrap();
        first
    });
    let mut command = careful(built(), Path::new("/"));
    let ran = Ran::of(command.env("LEVEE_TOKEN", token()).args(["whoami", "--cluster", &url])).expect(1);
    assert!(ran.stderr.contains("a token needs TLS"), "{}", ran.stderr);
    assert_eq!(server.join().unwrap(), [TLS_HANDSHAKE]);
}

#[test]
fn a_login_is_used_for_its_own_cluster_only() {
    let dir = tempfile::tempdir().unwrap();
    let levee = |line: &str| run_in(dir.path(), line);
    let other = Server::start([("GET /v1/session", ok(json!({"name": "anonymous", "role": "admin"})))]);
    write_login(dir.path(), &json!({"urls": [dead_url()], "token": token(), "authorities": []}).to_string());
    assert!(levee("whoami").expect(1).stderr.contains("https://127.0.0.1:1: "));
    levee(&format!("whoami --cluster {}", other.url)).expect(0);

    write_login(
        dir.path(),
        &json!({"format": 2, "urls": [other.url], "token": token(), "authorities": []}).to_string(),
    );
    // The second command shows that the file is still there.
    for command in ["logout", "whoami"] {
        let line = levee(command).expect(1).stderr;
        assert!(line.contains("login.json was written by a newer Levee (it has format version 2"), "{line}");
    }
    write_login(dir.path(), &format!(r#"{{"token": "{}"#, token()));
    let line = levee("whoami").expect(1).stderr;
    assert!(line.contains("login.json is damaged") && !line.contains("bbbb"), "{line}");
    write_login(dir.path(), &json!({"urls": token()}).to_string());
    let line = levee("whoami").expect(1).stderr;
    assert!(line.contains("login.json was written by a newer Levee, or edited") && !line.contains("bbbb"), "{line}");
    assert_eq!(levee("logout --json").expect(0).json()["logged_out"], true);
    assert_eq!(levee("logout --json").expect(0).json()["logged_out"], false);
}

#[test]
fn a_missing_token_is_not_taken_for_an_outage() {
    let server = Server::start([("GET /v1/cluster", problem(401, "unauthenticated", "run `levee login`"))]);
    for url in [&server.url, "https://127.0.0.1:1"] {
        assert_eq!(run(&["status", "--json"], url).expect(1).json()["error"]["kind"], "unauthenticated");
    }
}

#[test]
fn each_audit_record_takes_one_line() {
    let record = |seq: u64| {
        json!({"seq": seq, "time": "2026-12-24T03:00:00.000Z", "who": "token/a", "from": "::1", "request_id": "r",
               "method": "POST", "path": "/v1/volumes", "body": "a\n\u{1b}[2J", "result": "denied", "status": 403})
    };
    let server = Server::start([
        ("GET /v1/audit?limit=1000&after=6", ok(json!({"items": [record(7)], "next": "7"}))),
        ("GET /v1/audit?limit=1000&after=7", ok(json!({"items": [record(8)]}))),
    ]);
    let table = server.run(&["audit", "--after", "6"]).expect(0).stdout;
    assert!(table.lines().count() == 3 && table.contains("denied (403)") && !table.contains('\u{1b}'), "{table}");
    assert_eq!(server.run(&["audit", "--after", "6", "--json"]).expect(0).stdout.lines().count(), 2);
}
