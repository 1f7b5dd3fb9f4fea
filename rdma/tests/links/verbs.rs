//! What only RDMA has. `tests/e2e/rdma` runs these in a guest, with a device and with `faulty-verbs.c`.

use crate::common::*;
use glommio::timer::sleep;
use levee_buffer::{Buffer, Bytes};
use levee_ports::sync::join_all;
use levee_proto::NodeId;
use levee_proto::wire::{Reply, Request};
use levee_rdma::{Client, ClientConfig, ClientLimits, Responder, Service};
use std::path::Path;
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

/// Names the verb that is to fail, and after how many calls; -1: always.
const FAULT_FILE: &str = "/tmp/failing-verb";
const FAILED_FILE: &str = "/tmp/failed-verb";
const BURST_FILE: &str = "/tmp/longest-burst";
const VERBS: [&str; 21] = [
    "rdma_create_event_channel",
    "rdma_create_id",
    "rdma_bind_addr",
    "rdma_listen",
    "rdma_resolve_addr",
    "rdma_resolve_route",
    "rdma_migrate_id",
    "rdma_create_qp",
    "rdma_connect",
    "rdma_accept",
    "ibv_query_device",
    "ibv_alloc_pd",
    "ibv_reg_mr",
    "ibv_create_comp_channel",
    "ibv_create_cq",
    "ibv_create_srq",
    "ibv_modify_qp",
    "post_send",
    "post_srq_recv",
    "poll_cq",
    "req_notify_cq",
];

struct Unused;

impl Service for Unused {
    fn handle(&self, _: NodeId, request: Request, _: Bytes, _: Responder) {
        panic!("the link itself answers pings: {request:?}");
    }
}

fn payload() -> Bytes {
    let mut data = Buffer::new(128 << 10);
    data.fill(7);
    data.into()
}

/// Repeats a large request until it is answered, as a gateway does.
async fn ping(client: &Client) {
    for _ in 0..100 {
        if client.request(Request::Ping, payload()).await == Ok((Reply::Done, Bytes::new())) {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("no answer: {:?}", client.request(Request::Ping, Bytes::new()).await);
}

fn pinned_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmPin:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

fn rnr_naks() -> u64 {
    let counter = std::fs::read_to_string("/sys/class/infiniband/rxe0/ports/1/hw_counters/send_rnr_err");
    counter.unwrap().trim().parse().unwrap()
}

fn rdma(arguments: &str) {
    assert!(Command::new("rdma").args(arguments.split(' ')).status().unwrap().success(), "rdma {arguments}");
}

#[test]
#[ignore = "needs an RDMA device"]
fn two_hundred_links_lock_no_more_memory_than_ten_and_all_get_their_turn() {
    run(|| async {
        let (server, mut clients, mut pinned) = (serve(Rc::new(Unused)).await, vec![], vec![]);
        for count in [10, 200] {
            while clients.len() < count {
                clients.push(client(&server));
                ping(&clients[clients.len() - 1]).await;
            }
            pinned.push(pinned_kib());
        }
        println!("pinned with 10 and 200 links: {pinned:?} KiB");
        assert!(pinned[0] > 0 && pinned[1] * 10 <= pinned[0] * 12);
        let before = rnr_naks();
        let answers = join_all(clients.iter().map(|client| client.request(Request::Ping, payload()))).await;
        println!("{} messages found the receive queue empty", rnr_naks() - before);
        assert!(answers.iter().all(Result::is_ok) && clients.iter().all(Client::is_rdma));
        server.stop().await;
    });
}

#[test]
#[ignore = "needs an RDMA device and faulty-verbs.c"]
fn a_burst_of_small_messages_over_many_links_waits_for_completions() {
    run(|| async {
        let (server, mut clients) = (serve(Rc::new(Unused)).await, vec![]);
        while clients.len() < 80 {
            clients.push(client(&server));
            ping(&clients[clients.len() - 1]).await;
        }
        let answers = join_all(clients.iter().map(|client| client.request(Request::Ping, Bytes::new()))).await;
        assert!(answers.iter().all(Result::is_ok) && clients.iter().all(Client::is_rdma));
        // The smallest pool has 32 send buffers, and allows 8 inline messages.
        let burst: usize = std::fs::read_to_string(BURST_FILE).unwrap().parse().unwrap();
        assert!(burst <= 40, "{burst} messages were sent without a poll");
        server.stop().await;
    });
}

#[test]
#[ignore = "needs an RDMA device and faulty-verbs.c"]
fn a_link_works_whichever_verb_fails() {
    let always = VERBS.into_iter().map(|verb| (verb, -1));
    let once_in_use = ["post_send", "post_srq_recv", "poll_cq", "req_notify_cq"].map(|verb| (verb, 40));
    for (verb, after) in always.chain(once_in_use) {
        println!("{verb} fails after {after}");
        std::fs::write(FAULT_FILE, format!("{verb} {after}")).unwrap();
        run(move || async move {
            let (before, server) = (pinned_kib(), serve(Rc::new(Unused)).await);
            let source = Some(server.local_addr().ip());
            let limits = ClientLimits { connect_timeout: Duration::from_secs(5), ..patient() };
            let client = Client::remote(ClientConfig { source, limits, ..config(server.local_addr()) });
            // A slow guest begins over TCP, and reaches the later verbs only when it tries RDMA again.
            while !Path::new(FAILED_FILE).exists() {
                ping(&client).await;
                sleep(Duration::from_millis(10)).await;
            }
            ping(&client).await;
            assert!(after >= 0 || !client.is_rdma(), "{verb}");
            drop(client);
            server.stop().await;
            until(|| pinned_kib() <= before).await;
        });
        [FAULT_FILE, FAILED_FILE].into_iter().for_each(|file| _ = std::fs::remove_file(file));
    }
}

#[test]
#[ignore = "needs an RDMA device and faulty-verbs.c"]
fn a_listener_unlocks_the_memory_of_a_failed_pool() {
    std::fs::write(FAULT_FILE, "poll_cq -1").unwrap();
    run(|| async {
        let (before, server) = (pinned_kib(), serve(Rc::new(Unused)).await);
        until(|| Path::new(FAILED_FILE).exists()).await;
        until(|| pinned_kib() <= before).await;
        server.stop().await;
    });
    [FAULT_FILE, FAILED_FILE].into_iter().for_each(|file| _ = std::fs::remove_file(file));
}

#[test]
#[ignore = "removes the RDMA device"]
fn a_link_uses_tcp_while_its_device_is_away_and_rdma_when_it_returns() {
    run(|| async {
        let server = serve(Rc::new(Unused)).await;
        let client = Client::remote(config(server.local_addr()));
        let until_rdma_is = async |wanted| {
            while !client.is_up() || client.is_rdma() != wanted {
                ping(&client).await;
                sleep(Duration::from_millis(100)).await;
            }
            ping(&client).await;
        };
        until_rdma_is(true).await;
        // The kernel waits until the device is closed.
        let removal = std::thread::spawn(|| rdma("link delete rxe0"));
        until_rdma_is(false).await;
        until(|| removal.is_finished()).await;
        removal.join().unwrap();
        rdma("link add rxe0 type rxe netdev dummy0");
        until_rdma_is(true).await;
        server.stop().await;
    });
}
