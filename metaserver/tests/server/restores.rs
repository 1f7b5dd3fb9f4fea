//! Restoring a backup again, just after its first restore has lost data.

use crate::common::*;
use levee_proto::api::*;

#[tokio::test]
async fn a_restore_waits_to_hear_whether_the_earlier_one_is_damaged() {
    let (_group, c, node) = one_node().await;
    let source = RestoreSource {
        repository: "/backups".into(),
        id: uuid::Uuid::from_u128(1),
        content: "1".repeat(64),
        size: 1 << 20,
    };
    let restore = async |name: &str| {
        let plain = CreateClones::new(SnapshotName::parse("gone@monday").unwrap(), Family::single(name));
        let request = CreateClones { copies: Some(1), min_copies: Some(1), restore: Some(source.clone()), ..plain };
        c.post::<CreatedClones>("/v1/clones", &request).await.unwrap();
        c.volume(name).await.parent.unwrap().id
    };
    c.beat(node, &heartbeat(11)).await.unwrap();
    let first = restore("first").await;
    let intent: Intent = c.get(&format!("/v1/nodes/{node}/intent")).await.unwrap();
    let wanted = intent.attach.iter().find(|it| it.volume == first).unwrap();
    let request =
        OpenVolume { node, incarnation: uuid::Uuid::from_u128(11), attachment: wanted.attachment, fenced: None };
    let opened: OpenedVolume = c.post(&format!("/v1/volumes/{}/open", wanted.name), &request).await.unwrap();

    let report = VolumeReport { lost: vec![ByteRange { offset: 0, length: 4096 }], ..well(first, opened.epoch) };
    let report_late = async {
        // A restore that did not wait would need one commit, and so would complete before these.
        for i in 0..5 {
            c.create(&format!("other-{i}"), 1).await.unwrap();
        }
        loop {
            c.beat(node, &Heartbeat { volumes: vec![report.clone()], ..heartbeat(11) }).await.unwrap();
        }
    };
    tokio::select! {
        second = restore("second") => assert_ne!(second, first),
        () = report_late => {}
    }
}
