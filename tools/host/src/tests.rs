//! The decisions about a volume's attachment, without a cluster.

use crate::ownership::{Ownership, Step};
use crate::tenure::{Loss, Policy, Standing, Tenure};
use levee_proto::api::{FrontEndId, VolumeInfo};
use serde_json::{Value, json};
use uuid::Uuid;

const OWNER: Uuid = Uuid::max();

/// A volume with attachment 3, after a change to its fields or to those of that attachment.
fn volume(change: &Value) -> VolumeInfo {
    let mut volume = json!({
        "id": 7, "name": "v", "size": 4096, "copies": 1, "min_copies": 1, "epoch": 1, "version": 1, "chunks": 0,
        "geometry": { "stripe_unit": 4096, "group_chunks": 1 },
        "attachment": { "node": 1, "node_name": "n", "attachment": 3 },
    });
    for (path, value) in change.as_object().unwrap() {
        *path.split('.').fold(&mut volume, |parent, key| &mut parent[key]) = value.clone();
    }
    serde_json::from_value(volume).unwrap()
}

fn migration(source_tenure: u64) -> Value {
    json!({ "migration": { "id": 5, "source": "n", "source_tenure": source_tenure, "target": "m" } })
}

#[test]
fn the_policy_decides_what_ends_a_tenure() {
    use {Loss::*, Standing::*};
    let (anew, tenure) = (|| Lost(Reattached("n".into())), Tenure::of(&volume(&json!({}))));
    let policies = [Policy::Temporary { exclusive: Some(OWNER) }, Policy::Following, Policy::Pinned];
    for (change, expected) in [
        (json!({ "attachment.temporary.owner": OWNER }), [Held, Held, Held]),
        (json!({ "attachment.attachment": 4, "attachment.continues": 3 }), [Lost(TakenOver), Held, Held]),
        (json!({ "attachment": null }), [Lost(Detached), Lost(Detached), Lost(Detached)]),
        (json!({ "attachment.repair": true }), [Lost(Detached), Lost(Detached), Lost(Detached)]),
        (json!({ "attachment.attachment": 4, "last_migration": 2 }), [anew(), anew(), anew()]),
        (json!({ "attachment.attachment": 5, "last_migration": 5 }), [anew(), Lost(Migrated), anew()]),
        (json!({ "attachment.attachment": 6, "last_migration": 5, "seizures": 1 }), [anew(), Lost(Seized), anew()]),
        (json!({ "writer": { "front_end": 2, "epoch": 1, "turn": 1 } }), [Lost(TakenOver), Lost(Superseded), Held]),
        (migration(3), [Lost(TakenOver), Migrating, Held]),
    ] {
        let standing = |policy| tenure.standing(policy, Some(FrontEndId { id: 1, seen: 0 }), &volume(&change));
        assert_eq!(policies.map(standing), expected, "{change}");
    }
}

#[test]
fn a_release_ends_only_the_own_attachment() {
    use Step::*;
    for (change, expected) in [
        (json!({}), Detach),
        (json!({ "attachment.attachment": 4, "attachment.continues": 3 }), Detach),
        (json!({ "attachment.attachment": 4 }), Leave),
        (json!({ "attachment.temporary.owner": OWNER }), Leave),
        (migration(3), EndMigration(5)),
        (migration(2), Leave),
    ] {
        assert_eq!(Ownership::Lasting(3).step(&volume(&change)), expected, "{change}");
    }
}
