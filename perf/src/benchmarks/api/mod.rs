//! How many changes a second the meta server takes: volumes created one by one by many clients, and in batches.
//!
//! It runs a group with a directory of its own, on the file system of that directory: every change is durable on a
//! majority when it is answered, so the medium counts. Clients ask the member that leads.

pub(crate) mod connection;
pub(crate) mod server;

use crate::figures;
use anyhow::{Result, ensure};
use clap::Args;
use connection::Connection;
use levee_harness::load::latency::Latencies;
use levee_harness::options::Place;
use serde::Serialize;
use serde_json::json;
use server::Group;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

/// What is measured.
#[derive(Clone, Debug, Args)]
pub struct ApiOptions {
    #[command(flatten)]
    pub place: Place,
    /// Meta servers: 1, 3 or 5
    #[arg(long, default_value_t = 3)]
    pub members: u16,
    /// Clients that create volumes one by one
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub clients: u16,
    /// Volumes created one by one
    #[arg(long, default_value_t = 20_000)]
    pub singles: u64,
    /// Volumes created in batches
    #[arg(long, default_value_t = 100_000)]
    pub batched: u64,
    /// Volumes of one batch
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub batch: u64,
    /// File for the figures, as JSON
    #[arg(long, default_value = "target/bench/api.json", value_name = "FILE")]
    pub out: PathBuf,
}

/// What came out.
#[derive(Clone, Debug, Serialize)]
pub struct ApiFigures {
    pub members: u16,
    pub clients: u16,
    pub singles: Rate,
    pub batches: Rate,
    pub batch: u64,
}

#[derive(Clone, Debug, Serialize)]
pub struct Rate {
    pub volumes: u64,
    pub seconds: f64,
    pub per_second: f64,
    /// Of one request.
    pub p50_ms: f64,
    pub p99_ms: f64,
}

pub fn run(options: &ApiOptions) -> Result<ApiFigures> {
    ensure!([1, 3, 5].contains(&options.members), "--members must be 1, 3 or 5");
    let mut group = Group::start(&options.place.dir, options.place.base_port, options.members)?;
    group.register()?;
    let leader = group.leader()?;
    let singles = measure(leader, options.clients, options.singles, |connection, number| {
        let body = json!({ "name": format!("single-{number}"), "size": 1_u64 << 30, "copies": 1, "min_copies": 1 });
        connection.post("/v1/volumes", &body, 201)?;
        Ok(1)
    })?;
    let rounds = options.batched.div_ceil(options.batch.max(1));
    let batches = measure(leader, options.clients.min(2), rounds, |connection, number| {
        let volume =
            |i| json!({ "name": format!("batch-{number}-{i}"), "size": 1_u64 << 30, "copies": 1, "min_copies": 1 });
        let volumes: Vec<_> = (0..options.batch).map(volume).collect();
        let answer = connection.post("/v1/volumes/batch", &json!({ "volumes": volumes }), 200)?;
        ensure!(answer["created"] == options.batch, "a batch was not created whole: {}", answer["refused"]);
        Ok(options.batch)
    })?;
    let figures =
        ApiFigures { members: options.members, clients: options.clients, singles, batches, batch: options.batch };
    figures::write(&options.out, &figures)?;
    Ok(figures)
}

/// Has all clients do `rounds` requests together, each on a connection of its own to the leader.
fn measure(
    leader: u16,
    clients: u16,
    rounds: u64,
    request: impl Fn(&mut Connection, u64) -> Result<u64> + Sync,
) -> Result<Rate> {
    let next = AtomicU64::new(0);
    let began = Instant::now();
    let client = || -> Result<(u64, Latencies)> {
        let mut connection = Connection::open(leader)?;
        let (mut volumes, mut latency) = (0, Latencies::default());
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= rounds {
                return Ok((volumes, latency));
            }
            let sent = Instant::now();
            volumes += request(&mut connection, number)?;
            latency.record(sent.elapsed());
        }
    };
    let results: Vec<Result<(u64, Latencies)>> = thread::scope(|scope| {
        let clients: Vec<_> = (0..clients).map(|_| scope.spawn(client)).collect();
        clients.into_iter().map(|c| c.join().unwrap_or_else(|_| Err(anyhow::anyhow!("a client died")))).collect()
    });
    let seconds = began.elapsed().as_secs_f64();
    let (mut volumes, mut all) = (0, Latencies::default());
    for result in results {
        let (more, latency) = result?;
        volumes += more;
        all.add(&latency);
    }
    let us = all.percentiles();
    Ok(Rate {
        volumes,
        seconds,
        per_second: volumes as f64 / seconds,
        p50_ms: us.p50 / 1000.0,
        p99_ms: us.p99 / 1000.0,
    })
}

impl ApiFigures {
    /// For people.
    pub fn table(&self) -> String {
        let line = |what: String, rate: &Rate| {
            format!(
                "{what:<28}{:>10} {:>9.0}/s   p50 {:>8.1} ms   p99 {:>8.1} ms",
                rate.volumes, rate.per_second, rate.p50_ms, rate.p99_ms
            )
        };
        let singles = line(format!("one by one, {} clients", self.clients), &self.singles);
        let batches = line(format!("in batches of {}", self.batch), &self.batches);
        format!("volumes created, meta servers: {}\n{singles}\n{batches}\n", self.members)
    }
}
