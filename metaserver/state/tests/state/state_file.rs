//! A state that was saved is read back as it was, or refused.

use levee_meta_state::{Command, Found, State};
use levee_proto::api::CreateVolume;
use uuid::Uuid;

fn saved() -> Vec<u8> {
    let mut state = State::default();
    let found = Command::Found(Found { cluster: Uuid::from_u128(1) });
    let node = |name: &str, uuid| {
        let disk =
            serde_json::json!({ "uuid": Uuid::from_u128(uuid), "path": "/d", "capacity": 1u64 << 40, "shards": 1 });
        let node = serde_json::json!({ "name": name, "incarnation": Uuid::from_u128(9), "admin_url": "http://h:1",
            "cores": ["h:2"], "disks": [disk] });
        Command::RegisterNode(serde_json::from_value(node).expect("a node"))
    };
    let create = Command::CreateVolume(CreateVolume::new("v", 1 << 30, 2, 1));
    for command in [found, node("a", 2), node("b", 3), create] {
        state.apply(&command).expect("fine");
    }
    let mut bytes = Vec::new();
    state.freeze().save(&mut bytes).expect("memory takes it");
    assert_eq!(State::load(bytes.as_slice()), Ok(state));
    bytes
}

#[test]
fn what_was_cut_short_or_spoiled_is_refused() {
    let bytes = saved();
    for length in 0..bytes.len() {
        assert!(State::load(&bytes[..length]).is_err(), "{length} bytes were taken for all");
    }
    let text = String::from_utf8(bytes).expect("JSON");
    let without = |word: &str| text.lines().filter(|l| !l.contains(word)).map(|l| format!("{l}\n")).collect::<String>();
    for word in ["{\"disk\"", "{\"volume\"", "{\"head\""] {
        assert!(State::load(without(word).as_bytes()).is_err(), "{word} is missing");
    }
    let later = text.replace("\"format\":1", "\"format\":7");
    let cause = State::load(later.as_bytes()).expect_err("unknown").source.expect("a cause").to_string();
    assert!(cause.contains("written by a newer Levee (it has format version 7"), "{cause}");
    assert!(State::load(format!("{text}{text}").replacen("{\"end\"", "{\"x\"", 1).as_bytes()).is_err());
}
