//! Links with certificates and grants.

use crate::common::*;
use levee_buffer::Bytes;
use levee_ports::sync::oneshot;
use levee_proto::api::{Attachments, Grant, Principal};
use levee_proto::wire::{BlockKind, Crcs, Reply, Request, Target};
use levee_proto::{BLOCK_SIZE, Epoch, Era, NodeId, Seq, Version, View, VolumeId};
use levee_rdma::{Client, ClientConfig, Identity, Responder, Security, Server, Service};
use levee_trust::{Founder, Signer};
use std::cell::RefCell;
use std::rc::Rc;

/// Remembers the data of the requests that reach it.
#[derive(Default)]
struct Sink(RefCell<Vec<Bytes>>);

impl Service for Sink {
    fn handle(&self, _: NodeId, _: Request, data: Bytes, reply: Responder) {
        self.0.borrow_mut().push(data);
        reply.send(Reply::error(levee_proto::wire::Status::Full, "served"), Bytes::new());
    }
}

struct Scene {
    founder: Founder,
    security: Security,
    sink: Rc<Sink>,
    server: Server,
}

fn name(node: NodeId) -> Principal {
    Principal::Node(format!("n{node}"))
}

fn security(founder: &Founder, node: NodeId, trusted_network: bool) -> Security {
    let security = Security { trusted_network, ..Security::default() };
    security.keyring.install(founder.credentials(name(node), &[]).unwrap()).unwrap();
    security.keyring.change_grants(|grants| grants.nodes = [CALLER, SERVER].map(|node| (node, name(node))).into());
    security
}

fn grant() -> Grant {
    let Target { volume, epoch, chunk, replica, .. } = target();
    Grant {
        node: CALLER,
        volume,
        attachment: 7,
        era: Era::default(),
        epoch,
        last: (chunk, replica),
        reads: vec![(VolumeId(8), Version(3))],
    }
}

impl Scene {
    async fn new(trusted_network: bool) -> Scene {
        let (founder, sink) = (Founder::new().unwrap(), Rc::new(Sink::default()));
        let security = security(&founder, SERVER, trusted_network);
        let identity = Identity { security: security.clone(), ..identity() };
        let server = Server::listen(&any_port(), identity, Default::default(), sink.clone(), Default::default()).await;
        Scene { founder, security, sink, server: server.unwrap() }
    }

    fn client(&self, security: Security, signer: &Founder, grant: Grant) -> Client {
        let signed = Signer::new(&signer.founding.key).unwrap().grant(&grant).unwrap();
        security.keyring.change_grants(|grants| grants.own = [(signed.volume, signed)].into());
        Client::remote(ClientConfig { security, ..config(self.server.local_addr()) })
    }

    fn gateway(&self) -> Client {
        self.client(security(&self.founder, CALLER, true), &self.founder, grant())
    }
}

fn send(client: &Client, request: Request, data: Bytes) -> impl Future<Output = bool> + use<> {
    let (done, answer) = oneshot();
    client.call_as(target().volume, request, data, move |answer| done.send(answer.is_ok()));
    async move { answer.await.unwrap() }
}

async fn is_served(client: &Client, request: Request) -> bool {
    send(client, request, Bytes::new()).await
}

fn shared(volume: u64, version: u32) -> Request {
    let Target { chunk, replica, disk, .. } = target();
    Request::ReadShared {
        volume: VolumeId(volume),
        chunk,
        replica,
        disk,
        view: View::of(Version(version)),
        block: 0,
        count: 1,
    }
}

#[test]
fn data_arrives_whole_with_and_without_encryption() {
    run(|| async {
        for trusted_network in [false, true] {
            let scene = Scene::new(trusted_network).await;
            let client = scene.gateway();
            let all =
                [1, 32, 3, 256, 1].map(|count| (0..count * BLOCK_SIZE).map(|at| (at % 251) as u8).collect::<Bytes>());
            let write = |data: Bytes| {
                let (count, crcs) = ((data.len() / BLOCK_SIZE) as u32, Crcs::of(&data));
                let (kind, version, seq) = (BlockKind::Data, Version::FIRST, Seq(1));
                send(&client, Request::Write { target: target(), kind, version, seq, block: 0, count, crcs }, data)
            };
            for answered in all.clone().map(write) {
                assert!(answered.await);
            }
            assert!(*scene.sink.0.borrow() == all);
        }
    });
}

#[test]
fn a_grant_allows_its_volume_and_ancestors_until_its_attachment_ends() {
    run(|| async {
        let scene = Scene::new(false).await;
        let client = scene.gateway();
        let scan = |target| Request::Scan { target, block: 0, count: 1 };
        let denied = [
            scan(Target { volume: VolumeId(8), ..target() }),
            scan(Target { epoch: Epoch(6), ..target() }),
            Request::Fence {
                volume: target().volume,
                era: Era::default().next().unwrap(),
                epoch: Epoch(1),
                disks: vec![],
            },
            Request::Create { target: Target { chunk: levee_proto::ChunkId(99), ..target() }, adopted: true, index: 0 },
            shared(8, 4),
            shared(9, 1),
        ];
        for request in denied {
            assert!(!is_served(&client, request.clone()).await, "{request:?}");
        }
        assert!(is_served(&client, scan(target())).await && is_served(&client, shared(8, 3)).await);
        scene.security.keyring.change_grants(|grants| grants.attachments = Attachments { last: 7, live: vec![6] });
        for client in [client, scene.gateway()] {
            assert!(!is_served(&client, scan(target())).await && !is_served(&client, shared(8, 3)).await);
        }
        assert_eq!(scene.sink.0.borrow().len(), 2);
    });
}

#[test]
fn strangers_and_impostors_are_not_served() {
    run(|| async {
        let (scene, other) = (Scene::new(false).await, Founder::new().unwrap());
        let ours = |node| security(&scene.founder, node, false);
        for (what, client) in [
            ("no certificate", scene.client(Security::default(), &scene.founder, grant())),
            ("another cluster's certificate", scene.client(security(&other, CALLER, false), &scene.founder, grant())),
            ("another node's certificate", scene.client(ours(NodeId(3)), &scene.founder, grant())),
            ("a forged grant", scene.client(ours(CALLER), &other, grant())),
            ("another node's grant", scene.client(ours(CALLER), &scene.founder, Grant { node: SERVER, ..grant() })),
        ] {
            assert!(!is_served(&client, numbered(1)).await, "{what}");
        }
        assert!(scene.sink.0.borrow().is_empty());
    });
}

#[test]
fn a_revocation_ends_links_that_are_open() {
    run(|| async {
        let scene = Scene::new(false).await;
        let client = scene.gateway();
        assert!(is_served(&client, numbered(1)).await);
        let mut trust = scene.security.keyring.keys().unwrap().trust().clone();
        (trust.version, trust.revoked) = (2, [(name(CALLER), 1)].into());
        scene.security.keyring.follow(&trust).unwrap();
        until(|| !client.is_up()).await;
        assert!(!is_served(&client, numbered(2)).await);
    });
}
