//! `levee image` and the moving of disks, against a meta server that answers as told.

use crate::support::script::*;
use serde_json::{Value, json};

fn snapshot(name: &str, clones: u32, image: Value) -> Value {
    json!({
        "volume": "golden", "name": name, "version": 1, "size": 1 << 30, "state": "done", "created_ms": 0,
        "clones": clones, "image": image
    })
}

fn image(clones: u32) -> Value {
    snapshot("image", clones, json!({"format": "qcow2", "disk_size": 1 << 30, "data": 1 << 20, "crc32c": 0xabc}))
}

#[test]
fn images_are_told_from_other_snapshots() {
    let both = || ok(json!({"items": [snapshot("monday", 0, Value::Null), image(3)]}));
    let meta = Server::start([("GET /v1/snapshots?limit=1000", both())]);
    let text = meta.run(&["image", "list", "-o", "wide"]).expect(0).stdout;
    assert!(text.contains("golden") && text.contains("qcow2") && text.contains("00000abc"), "{text}");
    assert_eq!(text.lines().count(), 2, "{text}");
    assert_eq!(meta.run(&["image", "list", "--json"]).expect(0).json().as_array().unwrap().len(), 1);
}

#[test]
fn an_image_is_deleted_with_its_volume() {
    let meta = Server::start([("DELETE /v1/images/golden", ok(image(2)))]);
    let text = meta.run(&["image", "delete", "golden"]).expect(0).stdout;
    assert!(text.contains("2 clones"), "{text}");
    assert_eq!(meta.asked().len(), 1);
}

/// A volume that somebody named so is not deleted for it.
#[test]
fn a_snapshot_that_is_no_image_is_left_alone() {
    let plain = || ok(snapshot("image", 0, Value::Null));
    let refusal = problem(404, "not-found", "volume 'golden' is not an image");
    let meta =
        Server::start([("GET /v1/volumes/golden/snapshots/image", plain()), ("DELETE /v1/images/golden", refusal)]);
    for command in [&["image", "delete", "golden"][..], &["image", "export", "golden", "file"]] {
        let said = meta.run(command).expect(1).stderr;
        assert!(said.contains("is not an image"), "{said}");
    }
    assert_eq!(meta.asked(), ["DELETE /v1/images/golden", "GET /v1/volumes/golden/snapshots/image"]);
}

#[test]
fn a_file_that_is_no_image_makes_no_volume() {
    let meta = Server::start([]);
    let said = meta.run(&["image", "import", "missing.qcow2", "golden"]).expect(1).stderr;
    assert!(said.contains("missing.qcow2") && said.contains("cannot be opened"), "{said}");
    assert_eq!(meta.asked(), [""; 0]);
}

#[test]
fn a_source_that_cannot_be_used_is_wrong_usage() {
    let meta = Server::start([]);
    for (source, words) in [("ftp://127.0.0.1/disk", "ftp:// is not supported"), ("nbd+unix:///v", "?socket=PATH")] {
        let said = meta.run(&["volume", "import", source, "vm"]).expect(2).stderr;
        assert!(said.contains(words), "{said}");
    }
    assert_eq!(meta.asked(), [""; 0]);
}
