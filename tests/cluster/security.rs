//! Securing an open cluster, rotating its authority and revoking credentials, all while a guest writes.

use crate::cluster::{Cluster, MIB};
use crate::snapshots::with_guest;
use levee_harness::command::{Ran, built, levee};
use levee_harness::guest::{Guest, Load};
use serde_json::{Value, json};
use std::os::unix::fs::MetadataExt;
use std::process::{Command, Stdio};

/// A command of somebody who knows only the cluster's address, and has a login of their own.
fn remote(cluster: &Cluster, args: &[&str]) -> Ran {
    let address = cluster.meta_url(1).replace("https://", "");
    Ran::of(levee(built(), &cluster.dir).args(["--json", "--cluster", &address]).args(args))
}

#[track_caller]
fn refusal(cluster: &Cluster, args: &[&str]) -> Value {
    remote(cluster, args).expect(1).json()["error"]["kind"].clone()
}

/// Redirects a command's output into a file in the cluster's directory.
fn save(cluster: &Cluster, args: &[&str], file: &str) {
    std::fs::write(cluster.dir.join(file), Ran::of(&mut cluster.command(args)).expect(0).stdout).unwrap();
}

#[test]
fn an_open_cluster_is_secured_while_a_guest_writes() {
    let cluster = Cluster::start(&["--insecure", "--metas", "3", "--disk-size", "2G"]);
    cluster.create("golden", &["--size", "64M"]);
    with_guest(&cluster, "golden", "node-1", |guest| guest.write(32 * MIB, MIB));
    cluster.ok(&["snapshot", "create", "golden@v1"]);
    cluster.create("clone", &["--from", "golden@v1"]);
    let socket = cluster.attach("clone", "node-2");
    let load = Load::start(&socket, 8 * MIB, 19, None);
    load.progress(200);

    // A daemon that is down stops the command before anybody is locked out.
    cluster.ok(&["down", "meta-3"]);
    let line = cluster.run(&["security", "enable", "--timeout", "1s"]).expect(1).stderr;
    assert!(line.contains("the same command resumes it"), "{line}");
    assert_eq!(cluster.with_leader(|| remote(&cluster, &["status"])).expect(0).json()["secured"], false);
    let first = cluster.ok(&["security", "status"])["signer"].clone();
    cluster.up();

    let info = cluster.ok(&["security", "enable", "--token-out", cluster.dir.join("copy.token").to_str().unwrap()]);
    assert!(first.is_string() && info["signer"] != first && info["authorities"][1].is_null(), "{first} {info}");
    assert_eq!(cluster.ok(&["security", "enable"])["signer"], info["signer"]);
    assert_eq!(refusal(&cluster, &["volume", "list"]), "unauthenticated");
    let status = cluster.with_leader(|| remote(&cluster, &["status", "--token-file", "copy.token"]));
    assert_eq!(status.expect(0).json()["secured"], true);
    load.progress(200);
    assert_eq!(load.finish().reconnects, 0);

    // The parent has not been read yet, so this needs a grant for it.
    let mut guest = Guest::connect(&socket);
    guest.check(32 * MIB, MIB);
    guest.close();
    cluster.kill_all();
    cluster.up();
    assert_eq!(refusal(&cluster, &["volume", "list"]), "unauthenticated");
    cluster.verify_equal("clone");
}

#[test]
fn credentials_are_rotated_and_revoked_while_a_guest_writes() {
    let cluster = Cluster::start(&["--disk-size", "512M"]);
    assert!(cluster.refused(&["up", "--detach", "--insecure"], 2).contains("cannot be opened"));
    cluster.create("vol", &["--size", "64M"]);
    let load = Load::start(&cluster.attach("vol", "node-1"), 8 * MIB, 20, None);
    rotate(&cluster, &load);
    revoke_and_rejoin(&cluster, &load);
    assert_eq!(load.finish().reconnects, 0);
    cluster.verify_equal("vol");

    assert_eq!(refusal(&cluster, &["volume", "delete", "vol"]), "forbidden");
    cluster.ok(&["token", "revoke", "alice"]);
    assert_eq!(refusal(&cluster, &["whoami"]), "unauthenticated");
    check_audit(&cluster);
    replace_admin_token(&cluster);
}

/// The cluster has to start without a valid token, or nobody could make a new one.
fn replace_admin_token(cluster: &Cluster) {
    cluster.careful(&["token", "revoke", "admin"]).expect(2);
    cluster.ok(&["token", "revoke", "admin"]);
    cluster.kill("meta-1");
    assert!(cluster.run(&["up", "--detach"]).expect(0).stderr.contains("levee-metad admin-token"));
    let mut recovery = Command::new(built().with_file_name("levee-metad"));
    recovery.args(["admin-token", "--dir", "meta-1", "--url", &cluster.meta_url(1)]).current_dir(&cluster.dir);
    std::fs::write(cluster.dir.join("admin.token"), Ran::of(&mut recovery).expect(0).stdout).unwrap();
    assert_eq!(cluster.ok(&["whoami"])["role"], "admin");
}

/// Leaves the viewer alice logged in.
fn rotate(cluster: &Cluster, load: &Load) {
    save(cluster, &["token", "create", "alice", "--role", "viewer"], "alice.token");
    assert!(cluster.refused(&["security", "ca", "retire"], 1).contains("levee security ca add"));
    cluster.ok(&["security", "ca", "add"]);
    remote(cluster, &["login", "--token-file", "alice.token"]).expect(0);
    for step in ["switch", "retire"] {
        cluster.ok(&["security", "ca", step]);
        load.progress(200);
    }
    assert_eq!(remote(cluster, &["whoami"]).expect(0).json(), json!({"name": "token/alice", "role": "viewer"}));
    remote(cluster, &["whoami", "--token-file", "admin.token"]).expect(0);
    assert_eq!(refusal(cluster, &["whoami", "--token-file", "alice.token"]), "untrusted");
    save(cluster, &["security", "ca", "show"], "new.pem");
    remote(cluster, &["whoami", "--token-file", "alice.token", "--ca-file", "new.pem"]).expect(0);
    for secret in ["admin.token", "config/levee/login.json", "meta-1/first.credentials"] {
        assert_eq!(cluster.dir.join(secret).metadata().unwrap().mode() & 0o777, 0o600, "{secret}");
    }
}

fn revoke_and_rejoin(cluster: &Cluster, load: &Load) {
    let is_degraded = |c: &Cluster| c.status()["volumes"]["degraded"] == 1;
    cluster.ok(&["security", "revoke", "node/node-3"]);
    cluster.until("the revoked node gets no more writes", |c| is_degraded(c).then_some(()));
    load.progress(200);
    cluster.kill("node-3");
    cluster.up();
    cluster.until("it has caught up", |c| (!is_degraded(c)).then_some(()));

    // Neither the token that it has just used nor that of another node lets an impostor in.
    save(cluster, &["node", "token", "node-9"], "other.token");
    for token in ["node-3/first.credentials", "other.token"] {
        let options = "run --name node-3 --dir impostor --sockets impostor --admin 127.0.0.1:0 --data 127.0.0.2:0";
        let mut impostor = Command::new("timeout");
        impostor.arg("60").arg(built().with_file_name("levee-stored")).args(options.split(' '));
        impostor.args(["--meta", &cluster.meta_url(1), "--credentials", token]);
        let log = Ran::of(impostor.current_dir(&cluster.dir).stdin(Stdio::null())).expect(1).stderr;
        assert!(log.contains("neither used nor expired"), "{log}");
    }
}

fn check_audit(cluster: &Cluster) {
    let export = cluster.run(&["audit"]).expect(0).stdout;
    assert!(!export.contains("levee_"), "a token is in the audit log: {export}");
    let records: Vec<Value> = export.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(records.iter().zip(1..).all(|(record, seq)| record["seq"] == seq), "{export}");
    for (who, path, result) in [
        ("token/admin", "/v1/volumes", "done"),
        ("token/admin", "/v1/security/steps", "failed"),
        ("token/admin", "/v1/security/revocations", "done"),
        ("token/admin", "/daemon/v1/volumes/vol/verify", "begun"),
        ("token/alice", "", "denied"),
    ] {
        let is_it = |r: &Value| r["who"] == who && r["result"] == result && r["path"].as_str().unwrap().ends_with(path);
        assert!(records.iter().any(is_it), "{who} {path} {result} is not in {export}");
    }
}
