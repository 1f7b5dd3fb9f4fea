//! Short rounds of the campaigns that `levee-bench replication` runs at length.

use crate::cluster::with_sites;
use levee_harness::sites::campaigns::Campaign;
use levee_harness::sites::moves::{Fleet, Step};

#[test]
fn a_switch_to_the_second_site_keeps_every_write() {
    with_sites(|sites| {
        Campaign::begin(sites, 1).unwrap().switch().unwrap();
        sites[0].sync().unwrap();
        let has_socket = sites.each_ref().map(|site| site.cluster.dir().join("run/plain.sock").exists());
        assert_eq!(has_socket, [true, false], "a guest finds the primary, and not the standby");
    });
}

#[test]
fn a_volume_moves_to_another_cluster() {
    with_sites(|sites| Fleet::begin(sites, 1).unwrap().move_detached().unwrap());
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
