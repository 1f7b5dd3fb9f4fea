//! Round trips of a bare TCP connection on the loopback: what replication cannot be faster than.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use levee_harness::load::latency::{Latencies, Percentiles};
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

/// As a replicated write: a block goes out, a small answer comes back.
const REQUEST: usize = 4096;
const ANSWER: usize = 16;
const STALL: Duration = Duration::from_secs(10);

/// Measures for so long. The two ends keep to different processors, as hosts do: on one and the same a round trip takes
/// a tenth of the time, and the scheduler would choose again each time.
pub fn round_trip(time: Duration) -> Result<Percentiles> {
    let listener = TcpListener::bind("127.0.0.1:0").context("cannot listen on the loopback")?;
    let address = listener.local_addr()?;
    // Both in threads of their own: what this one starts later would inherit its processor.
    let echo = std::thread::spawn(move || stay_on(1).and_then(|()| answer(&listener)));
    let caller = std::thread::spawn(move || stay_on(0).and_then(|()| call(address, time)));
    let percentiles = ended(caller)?;
    ended(echo)?;
    Ok(percentiles)
}

fn ended<T>(thread: JoinHandle<Result<T>>) -> Result<T> {
    thread.join().unwrap_or_else(|_| bail!("an end of the loopback panicked"))
}

/// Keeps this thread on one of the processors that it may use.
fn stay_on(number: usize) -> Result<()> {
    let this = Pid::from_raw(0);
    let may = sched_getaffinity(this).context("cannot find out which processors may be used")?;
    let all: Vec<usize> = (0..CpuSet::count()).filter(|cpu| may.is_set(*cpu).unwrap_or(false)).collect();
    let mut one = CpuSet::new();
    one.set(all[number % all.len()])?;
    sched_setaffinity(this, &one).context("cannot keep a thread on one processor")
}

/// Sends requests one after the other.
fn call(address: SocketAddr, time: Duration) -> Result<Percentiles> {
    let mut stream = TcpStream::connect(address).context("cannot connect over the loopback")?;
    prepare(&stream)?;
    let (request, mut reply) = ([0x5a; REQUEST], [0; ANSWER]);
    let mut latencies = Latencies::default();
    let started = Instant::now();
    while started.elapsed() < time {
        let sent = Instant::now();
        stream.write_all(&request)?;
        stream.read_exact(&mut reply)?;
        latencies.record(sent.elapsed());
    }
    Ok(latencies.percentiles())
}

fn prepare(stream: &TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(STALL))?;
    Ok(stream.set_write_timeout(Some(STALL))?)
}

/// Answers requests until the other side closes.
fn answer(listener: &TcpListener) -> Result<()> {
    let (mut stream, _) = listener.accept()?;
    prepare(&stream)?;
    let mut request = [0; REQUEST];
    loop {
        match stream.read_exact(&mut request) {
            Ok(()) => stream.write_all(&[0; ANSWER])?,
            Err(e) if e.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(()),
            Err(e) => return Err(e.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_are_measured() {
        let p = round_trip(Duration::from_millis(20)).unwrap();
        assert!(p.p50 > 0.0 && p.max >= p.p50);
    }
}
