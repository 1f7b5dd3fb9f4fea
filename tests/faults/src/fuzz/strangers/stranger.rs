//! The attacker of one port. It pauses between connections, because it shares the processors with the cluster, and the
//! bystander should feel the daemons' work rather than the attacker's.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use levee_harness::http::{self, JSON, Stream};
use levee_harness::interrupt;
use levee_harness::rng::Rng;
use levee_proto::wire::{FrameHeader, HELLO, Status};
use nix::sys::socket::{setsockopt, sockopt};
use zerocopy::IntoBytes;

use super::attacks::{Attack, Plan};
use super::target::{GUISES, Guise, Target};
use crate::fuzz::{bytes, mutate};
use crate::limits::{FUZZ_PATIENCE, STRANGER_ANNOUNCED, STRANGER_BYTES, STRANGER_CONNECTIONS, STRANGER_SENT};

/// Pause between two connections, and the same within a flood.
const PAUSE: Duration = Duration::from_millis(40);
const FLOOD_PAUSE: Duration = Duration::from_micros(500);

pub struct Stranger {
    target: Target,
    attacks: Vec<Attack>,
    /// Long messages, of which only the beginning is ever sent.
    endless: Vec<Vec<u8>>,
    rng: Rng,
    /// Connections that are kept open, the oldest first. They do not block.
    held: VecDeque<Box<dyn Stream>>,
}

impl Stranger {
    pub fn new(target: Target, plan: &Plan<'_>, seed: u64) -> Result<Stranger> {
        let mut rng = Rng::new(seed);
        let (attacks, filler) = (plan.against(&target, &mut rng)?, vec![b'a'; STRANGER_ANNOUNCED]);
        let endless = match target.link {
            Some(_) => vec![[FrameHeader::new(HELLO, 0, Status::Ok, &[], filler.len()).as_bytes(), &filler].concat()],
            None => {
                let post = |path| http::request(&format!("POST {path} HTTP/1.1"), &JSON, &filler);
                let header = [&b"GET / HTTP/1.1\r\nCookie: "[..], &filler].concat();
                vec![header, post("/v1/disks"), post("/v1/certificates"), post("/raft/snapshot")]
            }
        };
        Ok(Stranger { target, attacks, endless, rng, held: VecDeque::new() })
    }

    /// Makes each well-formed attack in one guise; what became of each.
    pub fn attack(&self, guise: Guise) -> Vec<Result<()>> {
        let target = &self.target;
        let make = |one: &Attack| one.make(target, guise).with_context(|| format!("{target}, {guise:?}, {}", one.name));
        self.attacks.iter().map(make).collect()
    }

    /// Sends malformed and unfinished messages for a while, with one flood among them; the number of connections.
    pub fn fuzz(&mut self, time: Duration) -> Result<u64> {
        let (begun, mut count) = (Instant::now(), 0);
        let mut flood_at = Some(time.mul_f64(self.rng.below(80) as f64 / 100.0));
        while begun.elapsed() < time || flood_at.is_some() {
            interrupt::check()?;
            if flood_at.take_if(|at| begun.elapsed() >= *at).is_some() {
                let message = self.message()?;
                for _ in 0..STRANGER_CONNECTIONS {
                    count += u64::from(self.send(Guise::Plain, &message)?);
                    std::thread::sleep(FLOOD_PAUSE);
                }
            }
            let guise = if self.rng.chance(50) { Guise::Plain } else { *self.rng.pick(&GUISES) };
            let message = self.message()?;
            count += u64::from(self.send(guise, &message)?);
            std::thread::sleep(PAUSE);
        }
        while !self.held.is_empty() {
            self.close_oldest()?;
            std::thread::sleep(FLOOD_PAUSE);
        }
        ensure!(count > 0, "{} accepts no connections", self.target);
        Ok(count)
    }

    fn message(&mut self) -> Result<Vec<u8>> {
        let rng = &mut self.rng;
        let mut message = match rng.below(10) {
            0 => return Ok(Vec::new()),
            1 => return Ok(mutate::bytes(rng, STRANGER_BYTES)),
            2..4 => return Ok(rng.pick(&self.endless)[..rng.below(STRANGER_SENT) as usize].to_vec()),
            4..7 => self.target.begin_handshake(Guise::Tls)?.1,
            _ => rng.pick(&self.attacks).bytes.clone(),
        };
        match rng.below(4) {
            0 => {}
            1 => message.truncate(rng.below(message.len() as u64) as usize),
            _ => bytes::mutate(rng, &mut message),
        }
        Ok(message)
    }

    /// Sends a message over a new connection, and keeps that open. False if the daemon sheds the connection earlier.
    fn send(&mut self, guise: Guise, message: &[u8]) -> Result<bool> {
        if self.held.len() == STRANGER_CONNECTIONS {
            self.close_oldest()?;
        }
        let Ok(socket) = http::connect(&self.target.address, FUZZ_PATIENCE) else { return Ok(false) };
        // Closing with a reset keeps the machine's ports from being used up in TIME_WAIT.
        setsockopt(&socket, sockopt::Linger, &libc::linger { l_onoff: 1, l_linger: 0 })?;
        let Ok(mut stream) = self.target.enter(socket, guise, |s| s.set_nonblocking(true)) else { return Ok(false) };
        // The daemon need not take all of it.
        let _ = stream.write_all(message);
        self.held.push_back(stream);
        Ok(true)
    }

    /// Closes a connection, and judges what has arrived on it.
    fn close_oldest(&mut self) -> Result<()> {
        let mut answer = Vec::new();
        if let Some(stream) = self.held.pop_front() {
            // What was read before an error is kept.
            let _ = stream.take(STRANGER_BYTES).read_to_end(&mut answer);
        }
        self.target.check_answer(&answer).with_context(|| format!("{} sent \"{}\"", self.target, answer.escape_ascii()))
    }
}
