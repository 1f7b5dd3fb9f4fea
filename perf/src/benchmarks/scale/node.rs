//! A node without data: what the meta servers see of a daemon.

use crate::benchmarks::api::connection::Connection;
use anyhow::{Result, bail, ensure};
use levee_client::heartbeats::{News, Told, watched};
use levee_harness::load::latency::Latencies;
use levee_proto::api::*;
use levee_proto::{DiskId, Epoch, NodeId, VolumeId};
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};
use uuid::Uuid;

/// As daemons have it.
const HEARTBEAT: Duration = Duration::from_millis(500);
/// A wait for news of the intent; short, so that the end of the run does not wait for it.
const INTENT_WAIT: Duration = Duration::from_secs(2);
/// All volumes are to be served within this.
const SERVED_LIMIT: Duration = Duration::from_secs(300);

pub fn name(number: u32) -> String {
    format!("node-{number}")
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What all nodes of a run have seen.
#[derive(Default)]
pub struct Watch {
    ended: AtomicBool,
    served: AtomicU64,
    intent_bytes: AtomicU64,
    heartbeats: Mutex<(Latencies, u64)>,
    trouble: Mutex<Option<String>>,
}

pub struct End<'a>(&'a Watch);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.ended.store(true, Relaxed);
    }
}

impl Watch {
    pub fn end_when_dropped(&self) -> End<'_> {
        End(self)
    }

    fn fail(&self, node: NodeId, e: &anyhow::Error) {
        if !self.ended.load(Relaxed) {
            lock(&self.trouble).get_or_insert(format!("node {node}: {e:#}"));
        }
    }

    pub fn wait_for_served(&self, volumes: u64) -> Result<()> {
        let begun = Instant::now();
        while self.served.load(Relaxed) < volumes {
            if let Some(trouble) = &*lock(&self.trouble) {
                bail!("{trouble}");
            }
            let served = self.served.load(Relaxed);
            ensure!(begun.elapsed() < SERVED_LIMIT, "only {served} of {volumes} volumes were opened");
            sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    pub fn intent_bytes(&self) -> u64 {
        self.intent_bytes.load(Relaxed)
    }

    /// Forgets the heartbeats before.
    pub fn begin(&self) {
        *lock(&self.heartbeats) = Default::default();
    }

    /// How long heartbeats took, and their bytes.
    pub fn heartbeats(&self) -> (Latencies, u64) {
        std::mem::take(&mut *lock(&self.heartbeats))
    }
}

pub struct Node {
    leader: u16,
    id: NodeId,
    incarnation: Uuid,
    disks: Vec<DiskId>,
    /// Each with its epoch.
    volumes: Mutex<BTreeMap<VolumeId, Epoch>>,
    /// The path and the epoch with which each volume's gateway allocates chunks.
    allocations: Mutex<Vec<(String, Epoch)>>,
    /// The mark of the peers that are known, and their ids.
    peers: Mutex<(u64, Vec<NodeId>)>,
}

impl Node {
    pub fn register(leader: u16, number: u32, disks: u32) -> Result<Node> {
        let uuid = |of: u32| Uuid::from_u128(u128::from(number) << 32 | u128::from(of));
        let incarnation = uuid(u32::MAX);
        let disk = |n| json!({ "uuid": uuid(n), "path": format!("/disk-{n}"), "capacity": 16_u64 << 40, "shards": 16 });
        let cores: Vec<String> =
            (0..16).map(|core| format!("10.0.{}.{}:{}", number / 250, number % 250, 7800 + core)).collect();
        let node = json!({
            "name": name(number), "incarnation": incarnation, "disks": (0..disks).map(disk).collect::<Vec<_>>(),
            "admin_url": format!("http://10.0.{}.{}:7780", number / 250, number % 250), "cores": cores,
            "software": Software::current(),
        });
        let answer = Connection::open(leader)?.post("/v1/nodes", &node, 200)?;
        let Registered { node, disks, .. } = serde_json::from_value(answer)?;
        Ok(Node {
            leader,
            id: node,
            incarnation,
            disks,
            volumes: Mutex::default(),
            allocations: Mutex::default(),
            peers: Mutex::default(),
        })
    }

    /// Tells how it does until the run ends.
    pub fn beat(&self, watch: &Watch) {
        // Not all at once.
        sleep(HEARTBEAT * (self.id.0 % 64) / 64);
        let tell = || -> Result<()> {
            let mut connection = Connection::open(self.leader)?;
            let path = format!("/v1/nodes/{}/heartbeat", self.id);
            let mut told = Told::default();
            while !watch.ended.load(Relaxed) {
                let begun = Instant::now();
                let served = lock(&self.volumes).iter().map(|(volume, epoch)| report(*volume, *epoch)).collect();
                for news in told.news(served, begun) {
                    let beat = self.heartbeat(news);
                    let (body, sent) = (serde_json::to_vec(&beat)?, Instant::now());
                    let answer = connection.send("POST", &path, &body, 200)?;
                    let mut seen = lock(&watch.heartbeats);
                    seen.0.record(sent.elapsed());
                    seen.1 += body.len() as u64;
                    drop(seen);
                    told.answered(beat, &serde_json::from_slice(&answer)?, begun);
                }
                sleep(HEARTBEAT.saturating_sub(begun.elapsed()));
            }
            Ok(())
        };
        tell().unwrap_or_else(|e| watch.fail(self.id, &e));
    }

    /// Opens the volumes that it is to serve, until the run ends.
    pub fn follow(&self, watch: &Watch) {
        let follow = || -> Result<()> {
            let mut connection = Connection::open(self.leader)?;
            let (wait, me) = (INTENT_WAIT.as_millis(), self.incarnation);
            let mut after = 0;
            while !watch.ended.load(Relaxed) {
                let query = format!("after={after}&peers={}&wait_ms={wait}&incarnation={me}", lock(&self.peers).0);
                let path = format!("/v1/nodes/{}/intent?{query}", self.id);
                let answer = connection.send("GET", &path, &[], 200)?;
                let intent: Intent = serde_json::from_slice(&answer)?;
                if intent.revision == after {
                    continue;
                }
                after = intent.revision;
                watch.intent_bytes.fetch_add(answer.len() as u64, Relaxed);
                if let Some(peers) = intent.peers {
                    *lock(&self.peers) = (intent.peers_mark, peers.iter().map(|p| p.node).collect());
                }
                for attach in &intent.attach {
                    self.open(&mut connection, attach, watch)?;
                }
            }
            Ok(())
        };
        follow().unwrap_or_else(|e| watch.fail(self.id, &e));
    }

    fn open(&self, connection: &mut Connection, attach: &AttachIntent, watch: &Watch) -> Result<()> {
        if lock(&self.volumes).contains_key(&attach.volume) {
            return Ok(());
        }
        let AttachIntent { name, volume, attachment, .. } = attach;
        let caller = AttachmentId { volume: *volume, attachment: *attachment };
        let ask = json!({ "node": self.id, "incarnation": self.incarnation, "attachment": attachment });
        let answer = connection.post(&format!("/v1/volumes/{name}/open?{}", caller.query()), &ask, 200)?;
        let opened: OpenedVolume = serde_json::from_value(answer)?;
        lock(&self.volumes).insert(opened.id, opened.epoch);
        lock(&self.allocations).push((format!("/v1/volumes/{name}/allocate?{}", caller.query()), opened.epoch));
        watch.served.fetch_add(1, Relaxed);
        Ok(())
    }

    /// Allocates the first chunks of each open volume.
    pub fn allocate(&self, chunks: u32) -> Result<()> {
        const MAX_PER_REQUEST: usize = 256;
        let (mut connection, all) = (Connection::open(self.leader)?, (0..chunks).collect::<Vec<_>>());
        for (path, epoch) in lock(&self.allocations).iter() {
            for indexes in all.chunks(MAX_PER_REQUEST) {
                let request = AllocateChunks { epoch: *epoch, indexes: indexes.to_vec() };
                connection.send("POST", path, &serde_json::to_vec(&request)?, 200)?;
            }
        }
        Ok(())
    }

    fn heartbeat(&self, News { only_news, volumes, gone }: News) -> Heartbeat {
        let disk = |disk: &DiskId| DiskUsage {
            disk: *disk,
            used: 1 << 30,
            failed: None,
            load: DiskLoad::default(),
            fill: None,
        };
        let link = |node: &NodeId| LinkReport { node: *node, up: true, latency_us: 150, rdma: false };
        Heartbeat {
            incarnation: self.incarnation,
            disks: self.disks.iter().map(disk).collect(),
            volumes,
            only_news,
            gone,
            software: Some(Software::current()),
            links: watched(self.id, &lock(&self.peers).1).iter().map(link).collect(),
            ..Heartbeat::default()
        }
    }
}

/// Of a busy guest: its figures are others each time.
fn report(volume: VolumeId, epoch: Epoch) -> VolumeReport {
    static REPORTS: AtomicU64 = AtomicU64::new(0);
    let load = Load { reads: REPORTS.fetch_add(1, Relaxed), writes: 100, read_bytes: 409_600, write_bytes: 409_600 };
    let parts = Parts::from_ns([500, 1_000, 900, 2_000, 300, 40_000, 60_000, 100_000, 3_000]);
    let hot = (0..4).map(|index| ChunkLoad { index, load }).collect();
    VolumeReport {
        socket: Some(format!("/run/levee/volume-{volume}.sock")),
        healthy_chunks: 100,
        load: VolumeLoad { load, p50_us: 210, p99_us: 900, parts: parts.into(), hot, throttled: None },
        front_end: FrontEndReport {
            connected: true,
            process: Some(4711),
            seconds: 86_400,
            started: true,
            ..Default::default()
        },
        ..VolumeReport::new(volume, epoch, ServeState::Serving)
    }
}
