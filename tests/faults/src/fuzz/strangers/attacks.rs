//! Well-formed attacks, which only the lack of a credential stands against.

use std::io::{ErrorKind, Read, Write};
use std::path::Path;

use anyhow::{Result, bail, ensure};
use levee_buffer::Bytes;
use levee_harness::http::{self, JSON};
use levee_harness::rng::Rng;
use levee_proto::VolumeId;
use levee_proto::api::Principal;
use levee_proto::callers::Ticket;
use levee_proto::wire::{Hello, Request};
use levee_trust::{Key, Token};
use serde_json::{Value, json};

use super::target::{Guise, Target};
use crate::fuzz::bystander;
use crate::fuzz::link::peer::frame;
use crate::fuzz::link::requests::Known;
use crate::limits::{FUZZ_STALL, STRANGER_BYTES};

/// A volume that is not attached, so that it could be deleted.
pub const VICTIM: &str = "victim";
/// The statuses of a refusal. Internal routes are not found on the operators' port, and an unknown token cannot be
/// checked during an election. Any other status shows that the request got past authentication.
const REFUSALS: [u16; 4] = [401, 403, 404, 503];

/// What the attacks aim at, and what they use.
pub struct Plan<'p> {
    pub bystander: VolumeId,
    /// A file that the nodes are allowed to format.
    pub file: &'p Path,
    /// A token of another cluster.
    pub token: &'p Token,
}

pub struct Attack {
    pub name: String,
    pub bytes: Vec<u8>,
}

impl Attack {
    /// Succeeds if the attack is refused.
    pub fn make(&self, target: &Target, guise: Guise) -> Result<()> {
        let mut stream = target.enter(http::connect(&target.address, FUZZ_STALL)?, guise, |_| Ok(()))?;
        // The daemon may close the connection before it has everything.
        let _ = stream.write_all(&self.bytes);
        let mut answer = Vec::new();
        // One byte tells whether a link answers.
        let read = stream.take(if target.link.is_some() { 1 } else { STRANGER_BYTES }).read_to_end(&mut answer);
        target.check_answer(&answer)?;
        ensure!(!read.is_err_and(|e| e.kind() == ErrorKind::WouldBlock), "it kept the connection open");
        match http::parse(&answer) {
            Ok(answer) if !REFUSALS.contains(&answer.status) => {
                bail!("it answered {}: {}", answer.status, answer.text())
            }
            _ => Ok(()),
        }
    }
}

impl Plan<'_> {
    pub fn against(&self, target: &Target, rng: &mut Rng) -> Result<Vec<Attack>> {
        Ok(match (&target.link, &target.owner) {
            (Some(hello), _) => self.against_link(hello, rng),
            (None, Principal::Meta(id)) => self.disguise(*id, self.for_meta(*id)?),
            (None, Principal::Node(_)) => self.disguise(0, self.for_admin("")),
        })
    }

    /// Fences the bystander's gateway, and reads or overwrites its blocks.
    fn against_link(&self, hello: &Hello, rng: &mut Rng) -> Vec<Attack> {
        let known = Known::new(self.bystander, VolumeId(u64::MAX));
        let mut attack = |name: &str, is_wanted: fn(&Request) -> bool| {
            let greeting = [Request::Hello(hello.clone()), Request::Enter { ticket: Ticket(1) }];
            let first = greeting.into_iter().chain(known.look(rng)).map(|request| (request, Bytes::new()));
            let last = std::iter::repeat_with(|| known.request(rng, hello.to)).find(|(request, _)| is_wanted(request));
            let frames = (0..).zip(first.chain(last)).flat_map(|(id, (request, data))| frame(id, &request, &data));
            Attack { name: name.into(), bytes: frames.collect() }
        };
        vec![
            attack("reading blocks", |request| matches!(request, Request::Read { .. })),
            attack("overwriting blocks", |request| matches!(request, Request::Write { .. })),
        ]
    }

    fn for_admin(&self, prefix: &str) -> Vec<(String, Value)> {
        vec![
            (format!("GET {prefix}/v1/status"), Value::Null),
            (format!("GET {prefix}/metrics"), Value::Null),
            (format!("POST {prefix}/v1/volumes/{}/usage", bystander::NAME), Value::Null),
            (format!("POST {prefix}/v1/disks"), json!({ "path": self.file, "format": true, "force": true })),
        ]
    }

    fn for_meta(&self, id: u64) -> Result<Vec<(String, Value)>> {
        let (url, leader) = ("http://127.0.0.1:1", json!({ "term": 1000, "node_id": id % 3 + 1 }));
        let last = json!({ "leader_id": leader, "index": 1 });
        let vote = |committed| json!({ "leader_id": leader, "committed": committed });
        let group = json!({ "Membership": { "configs": [[9]], "nodes": { "9": { "addr": url } } } });
        let append = json!({
            "vote": vote(true), "prev_log_id": { "leader_id": { "term": 0, "node_id": 0 }, "index": 0 },
            "entries": [{ "log_id": last, "payload": group }], "leader_commit": last,
        });
        let node = json!({
            "name": "node-1", "incarnation": uuid::Uuid::from_u128(9), "admin_url": url, "cores": ["127.0.0.1:1"],
            "disks": [],
        });
        let key = Key::generate()?.public;
        let certificate = |token: Option<String>| {
            json!({
                "principal": "node/node-1", "public_key": key, "hosts": [], "trust": 0, "join_token": token,
            })
        };
        let changes = [
            ("/v1/deletions", json!({ "volumes": [{ "name": VICTIM }] })),
            ("/v1/members", json!({ "id": 9, "url": url })),
            ("/v1/nodes", node),
            ("/v1/certificates", certificate(None)),
            ("/v1/certificates", certificate(Some(self.token.text().0))),
            ("/v1/tokens", json!({ "name": "stranger", "role": "admin" })),
            ("/raft/vote", json!({ "vote": vote(false), "last_log_id": null })),
            ("/raft/append", append),
        ];
        let reads = ["/v1/volumes", "/v1/nodes/1/intent", "/v1/audit", "/metrics", "/raft/hello"];
        let reads = reads.into_iter().map(|path| (format!("GET {path}"), Value::Null));
        let changes = changes.map(|(path, body)| (format!("POST {path}"), body));
        Ok(reads.chain(self.for_admin("/v1/nodes/1/daemon")).chain(changes).collect())
    }

    /// Each request as a user, another member and a web page would send it. `member`: the receiver's id.
    fn disguise(&self, member: u64, requests: Vec<(String, Value)>) -> Vec<Attack> {
        let (bearer, member) = (format!("Bearer {}", self.token.text().0), member.to_string());
        let senders: [(&str, &[(&str, &str)]); 3] = [
            ("with a foreign token", &[JSON[0], ("Authorization", &bearer)]),
            (
                "as a member",
                &[JSON[0], ("levee-member", &member), ("levee-forwarded", "127.0.0.1"), ("levee-actor", "\"Anyone\"")],
            ),
            ("from a web page", &[("Content-Type", "text/plain"), ("Origin", "https://stranger.example")]),
        ];
        let attacks = |(what, body): (String, Value)| {
            let body = if body.is_null() { String::new() } else { body.to_string() };
            senders.map(|(sender, headers)| Attack {
                name: format!("{what} {sender}"),
                bytes: http::request(&format!("{what} HTTP/1.0"), headers, body.as_bytes()),
            })
        };
        requests.into_iter().flat_map(attacks).collect()
    }
}
