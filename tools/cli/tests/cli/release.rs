//! A client ends only the attachment that it has acquired, while another user attaches the volume.

use crate::support::http::serve;
use crate::support::script::{UUID, attachment, node, ok, problem, report, volume};
use crate::support::{built, levee};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::sync::{Arc, Mutex};

const OWN: u64 = 3;
const RIVAL: u64 = 4;
const DETACH: &str = "/v1/volumes/vm1/detach";

/// Its gateway fails, which makes a client release it at once.
fn numbered(number: u64) -> Value {
    let mut attachment = attachment(report("failed", None, None));
    attachment["attachment"] = number.into();
    attachment
}

/// Runs a client against a meta server that has `first` as the attachment, and returns the number of the last one.
/// The first request for `rival_at` is refused, while the rival attaches the volume anew.
fn remaining(first: Value, rival_at: &'static str, client: fn(&str)) -> Option<u64> {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (state, nodes) = (Arc::new(Mutex::new((first, Some(rival_at)))), json!({ "items": [node(1, &url)] }));
    let shared = state.clone();
    serve(listener, move |request| {
        let ((current, rival_at), path) = (&mut *shared.lock().unwrap(), request.target.split('?').next().unwrap());
        let is_rival = rival_at.take_if(|at| *at == path).is_some();
        if is_rival {
            *current = numbered(RIVAL);
        }
        match path {
            "/v1/nodes" => return ok(nodes.clone()),
            "/v1/status" => return problem(403, "forbidden", "the token is for a project"),
            DETACH if is_rival => return problem(409, "conflict", "volume 'vm1' is in use"),
            DETACH => *current = Value::Null,
            "/v1/volumes/vm1/attach" if current.is_null() => *current = numbered(OWN),
            _ => {}
        }
        ok(volume(current.clone()))
    });
    client(&url);
    state.lock().unwrap().0["attachment"].as_u64()
}

fn nbd(url: &str) {
    let dir = tempfile::tempdir().unwrap();
    let mut command = levee(built(), dir.path());
    let mut server = command.args(["--cluster", url, "nbd", "--socket", "nbd"]).stdout(Stdio::piped()).spawn().unwrap();
    let mut open = || {
        server.stdout.as_mut().unwrap().read_exact(&mut [0])?;
        let mut client = UnixStream::connect(dir.path().join("nbd"))?;
        // Fixed newstyle, and NBD_OPT_EXPORT_NAME. The server closes the connection when it has given up.
        client.write_all(b"\0\0\0\x03IHAVEOPT\0\0\0\x01\0\0\0\x03vm1")?;
        client.read_to_end(&mut Vec::new())
    };
    let opened = open();
    server.kill().unwrap();
    server.wait().unwrap();
    opened.unwrap();
}

fn libvirt_hook(url: &str) {
    let dir = tempfile::tempdir().unwrap();
    let mut command = levee(built(), dir.path());
    command.args(["--cluster", url, "libvirt-hook", "guest", "release"]).stdin(Stdio::piped());
    let mut hook = command.spawn().unwrap();
    hook.stdin
        .take()
        .unwrap()
        .write_all(b"<disk type='vhostuser'><source path='/run/levee/vm1.sock'/></disk>")
        .unwrap();
    assert!(hook.wait().unwrap().success());
}

#[test]
fn nbd_detaches_only_its_own_attachment() {
    assert_eq!(remaining(Value::Null, "", nbd), None);
    assert_eq!(remaining(Value::Null, DETACH, nbd), Some(RIVAL));
}

#[test]
fn nbd_does_not_adopt_an_attachment_that_is_made_while_it_looks_for_its_node() {
    assert_eq!(remaining(Value::Null, "/v1/status", nbd), Some(RIVAL));
}

#[test]
fn the_libvirt_hook_detaches_only_the_attachment_of_its_guest() {
    assert_eq!(remaining(numbered(OWN), "", libvirt_hook), None);
    assert_eq!(remaining(numbered(OWN), DETACH, libvirt_hook), Some(RIVAL));
}

#[test]
fn the_libvirt_hook_leaves_the_attachment_of_a_command() {
    let mut temporary = numbered(RIVAL);
    temporary["temporary"] = json!({ "owner": UUID });
    assert_eq!(remaining(temporary, "", libvirt_hook), Some(RIVAL));
}
