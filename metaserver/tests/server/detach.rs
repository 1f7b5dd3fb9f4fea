//! Detaching a volume of which the leader has no report yet.

use crate::common::*;
use levee_proto::api::*;

#[tokio::test]
async fn detaching_waits_to_hear_whether_a_guest_is_connected() {
    let (_group, c, node) = one_node().await;
    for (name, connected) in [("used", true), ("unused", false)] {
        c.create(name, 1).await.unwrap();
        let attachment = c.attach(name, Some("n1")).await.unwrap().attachment.unwrap();
        let opened = c.open(name, &attachment, 11).await.unwrap();
        let front_end = FrontEndReport { connected, ..FrontEndReport::default() };
        let volumes = vec![VolumeReport { front_end, ..well(opened.id, opened.epoch) }];
        let report_late = async {
            // A detach that did not wait would need one commit, and so would complete before these.
            for i in 0..5 {
                c.create(&format!("{name}-{i}"), 1).await.unwrap();
            }
            c.beat(node, &Heartbeat { volumes, ..heartbeat(11) }).await.unwrap();
        };
        let (detached, ()) = tokio::join!(c.detach(name), report_late);
        assert_eq!(detached.err().map(|problem| problem.kind), connected.then_some(ProblemKind::Conflict));
    }
}
