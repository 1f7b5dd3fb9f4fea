//! Measures the link to another node over each transport, with connections of its own.

use futures_lite::future;
use levee_buffer::{Buffer, Bytes};
use levee_core::sync::join_all;
use levee_proto::api::{LinkTest, TransportTest};
use levee_proto::wire::Request;
use levee_rdma::{Client, ClientConfig, LinkError, Transport};
use std::time::{Duration, Instant};

/// The caller's core in the hello. No real core has this number, so the test ends none of their links.
const TEST_CORE: u16 = u16::MAX;
/// Length of each measurement.
const PHASE: Duration = Duration::from_millis(500);
/// The whole test of a transport.
const TIMEOUT: Duration = Duration::from_secs(15);
const PAYLOAD: usize = 128 << 10;
const DEPTH: usize = 8;

pub async fn run(mut config: ClientConfig) -> LinkTest {
    config.caller.core = TEST_CORE;
    let devices = levee_rdma::devices();
    let tcp = test(&config, Transport::Tcp).await;
    let rdma = match devices.is_empty() {
        true => TransportTest::Unavailable { detail: levee_rdma::why_no_devices().into() },
        false => test(&config, Transport::Rdma).await,
    };
    let source = config.source.map(|source| source.to_string()).unwrap_or_default();
    LinkTest { source, address: config.address, devices, tcp, rdma }
}

async fn test(config: &ClientConfig, transport: Transport) -> TransportTest {
    let client = Client::remote(ClientConfig { transport, ..config.clone() });
    let timeout = async {
        levee_reactor::sleep(TIMEOUT).await;
        Err(LinkError::Down(format!("no result within {} s", TIMEOUT.as_secs()).into()))
    };
    future::or(measure(&client), timeout).await.unwrap_or_else(|e| TransportTest::Failed { detail: cause(&e) })
}

/// A link's error begins with the id of its peer, which the operator knows by its name.
fn cause(error: &LinkError) -> String {
    match error {
        LinkError::Down(reason) => reason.split_once(": ").map_or(&**reason, |(_, cause)| cause).into(),
        other => other.to_string(),
    }
}

async fn measure(client: &Client) -> Result<TransportTest, LinkError> {
    client.request(Request::Ping, Bytes::new()).await?;
    let mut times = ping(client, Bytes::new()).await?;
    times.sort_unstable();
    let percentile = |p: usize| times[times.len() * p / 100].as_nanos() as u64;
    let mut payload = Buffer::new(PAYLOAD);
    payload.fill(0);
    let (payload, begun) = (Bytes::from(payload), Instant::now());
    let streams = join_all((0..DEPTH).map(|_| ping(client, payload.clone()))).await;
    let requests: usize = streams.into_iter().map(|times| times.map(|times| times.len())).sum::<Result<_, _>>()?;
    let bytes_per_second = ((requests * PAYLOAD) as f64 / begun.elapsed().as_secs_f64()) as u64;
    Ok(TransportTest::Works { p50_ns: percentile(50), p99_ns: percentile(99), bytes_per_second })
}

/// Sends one request after the other for a phase, and returns their round trips: at least one.
async fn ping(client: &Client, payload: Bytes) -> Result<Vec<Duration>, LinkError> {
    let (end, mut times) = (Instant::now() + PHASE, Vec::new());
    loop {
        let sent = Instant::now();
        client.request(Request::Ping, payload.clone()).await?;
        times.push(sent.elapsed());
        if Instant::now() >= end {
            return Ok(times);
        }
    }
}
