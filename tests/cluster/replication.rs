//! Short rounds of the campaigns that `levee-bench replication` runs at length.

use crate::cluster::{Cluster, with_sites};
use levee_harness::command::Process;
use levee_harness::sites::campaigns::Campaign;
use levee_harness::sites::moves::{Fleet, Step};
use std::process::Command;

#[test]
fn a_switch_to_the_second_site_keeps_every_write() {
    with_sites(|sites| {
        Campaign::begin(sites, 1).unwrap().switch().unwrap();
        sites[0].sync().unwrap();
        assert!(sites[0].act("show", &["--usage"]).unwrap()["recovery_point_bytes"].is_u64());
        let has_socket = sites.each_ref().map(|site| site.cluster.dir().join("run/plain.sock").exists());
        assert_eq!(has_socket, [true, false], "a guest finds the primary, and not the standby");
    });
}

#[test]
fn a_volume_moves_to_another_cluster() {
    with_sites(|sites| Fleet::begin(sites, 1).unwrap().move_with_settings().unwrap());
}

#[test]
fn interruptions_switches_and_forced_promotions_keep_the_order_of_writes() {
    with_sites(|sites| {
        let mut campaign = Campaign::begin(sites, 1).unwrap();
        campaign.interrupt(6).unwrap();
        campaign.switch().unwrap();
        for _ in 0..2 {
            campaign.force().unwrap();
        }
        campaign.switch().unwrap();
    });
}

#[test]
fn a_move_that_is_killed_at_any_step_continues() {
    with_sites(|sites| {
        let mut fleet = Fleet::begin(sites, 1).unwrap();
        fleet.move_under_load().unwrap();
        for step in Step::UNFINISHED {
            let reached = fleet.move_with_kill(step).unwrap();
            assert!(reached >= step, "killed at {reached:?}, before {step:?}");
        }
    });
}

#[test]
fn an_expiring_site_certificate_is_announced_until_it_is_replaced_as_advised() {
    let cluster = Cluster::start(&["--nodes", "1", "--disk-size", "1G"]);
    let pki = cluster.dir.join("pki");
    let issue = || cluster.ok(&["replication", "certificates", pki.to_str().unwrap(), "a", "127.0.0.1"]);
    issue();
    let shorten = "req -x509 -key a/client-key.pem -out a/client-cert.pem -subj /CN=a -days 5";
    assert!(Command::new("openssl").args(shorten.split(' ')).current_dir(&pki).status().unwrap().success());
    let mut command = cluster.command(&["replicator", "--listen", "127.0.0.1:0", "--node", "node-1"]);
    let _running = Process(command.arg("--tls-certificates").arg(pki.join("a")).spawn().unwrap());
    let days_left = |kind: &str| {
        let (metrics, name) = (cluster.metrics(None), format!("levee_credential_expiry_seconds{{kind=\"{kind}\"}} "));
        metrics
            .lines()
            .find_map(|line| line.strip_prefix(&name)?.parse::<f64>().ok())
            .map(|s| (s / 86_400.0).round() as u64)
    };
    assert_eq!(cluster.until("the CA's expiry is recorded", |_| days_left("ca-certificate")), 30 * 365);
    assert_eq!(cluster.until("the replicator has reported", |_| days_left("site-certificate")), 5);
    let subject = "certificate of the replicator on node-1";
    assert!(cluster.doctor().expect(1).stdout.contains(subject));
    cluster.until("an event is logged", |_| cluster.run(&["events"]).stdout.contains(subject).then_some(()));
    issue();
    cluster.until("the warning has ended", |_| (!cluster.doctor().stdout.contains(subject)).then_some(()));
}
