//! A TCP proxy on loopback that delays data, counts it, and can hold it back or drop its connections.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use anyhow::Result;

const PIECE: usize = 64 << 10;
/// Pieces in flight in one direction.
const WINDOW: usize = 256;

#[derive(Default)]
struct Shared {
    received: AtomicU64,
    /// Clients' data beyond this count is never delivered; 0: no limit.
    limit: AtomicU64,
    is_down: AtomicBool,
    is_closed: AtomicBool,
    streams: Mutex<Vec<TcpStream>>,
}

pub struct Proxy {
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

impl Proxy {
    /// Forwards to a local port, `delay` later in each direction.
    pub fn start(port: u16, delay: Duration) -> Result<Proxy> {
        let listener = TcpListener::bind(("127.0.0.1", 0))?;
        let proxy = Proxy { address: listener.local_addr()?, shared: Arc::default() };
        let shared = proxy.shared.clone();
        spawn(move || {
            for client in listener.incoming().take_while(|_| !shared.is_closed.load(SeqCst)).flatten() {
                // On an error, the client sees its connection end.
                _ = join(&shared, client, port, delay);
            }
        });
        Ok(proxy)
    }

    /// Bytes that clients have sent.
    pub fn received(&self) -> u64 {
        self.shared.received.load(SeqCst)
    }

    /// Delivers this many more bytes, and then none until the connections are dropped.
    pub fn hold_after(&self, bytes: u64) {
        self.shared.limit.store(self.received() + bytes, SeqCst);
    }

    pub fn is_holding(&self) -> bool {
        (1..self.received()).contains(&self.shared.limit.load(SeqCst))
    }

    pub fn drop_connections(&self) {
        for stream in self.shared.streams.lock().unwrap_or_else(PoisonError::into_inner).drain(..) {
            _ = stream.shutdown(Shutdown::Both);
        }
        self.shared.limit.store(0, SeqCst);
    }

    pub fn set_down(&self, is_down: bool) {
        self.shared.is_down.store(is_down, SeqCst);
        if is_down {
            self.drop_connections();
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.shared.is_closed.store(true, SeqCst);
        self.set_down(true);
        // Wakes the thread that accepts.
        _ = TcpStream::connect(self.address);
    }
}

fn join(shared: &Arc<Shared>, client: TcpStream, port: u16, delay: Duration) -> Result<()> {
    let mut streams = shared.streams.lock().unwrap_or_else(PoisonError::into_inner);
    if !shared.is_down.load(SeqCst) {
        let server = TcpStream::connect(("127.0.0.1", port))?;
        forward(client.try_clone()?, server.try_clone()?, delay, Some(shared.clone()))?;
        forward(server.try_clone()?, client.try_clone()?, delay, None)?;
        streams.extend([client, server]);
    }
    Ok(())
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration, counts: Option<Arc<Shared>>) -> Result<()> {
    to.set_nodelay(true)?;
    let (sender, pieces) = sync_channel::<(Instant, Vec<u8>)>(WINDOW);
    spawn(move || {
        let (mut buffer, mut is_held) = (vec![0; PIECE], false);
        while let Ok(len @ 1..) = from.read(&mut buffer) {
            let room = counts.as_ref().map_or(u64::MAX, |counts| {
                let (before, limit) = (counts.received.fetch_add(len as u64, SeqCst), counts.limit.load(SeqCst));
                if limit == 0 { u64::MAX } else { limit.saturating_sub(before) }
            });
            let piece = buffer[..room.min(len as u64) as usize].to_vec();
            if !is_held && sender.send((Instant::now() + delay, piece)).is_err() {
                return;
            }
            is_held |= room < len as u64;
        }
    });
    spawn(move || {
        for (due, piece) in pieces {
            sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&piece).is_err() {
                break;
            }
        }
        _ = to.shutdown(Shutdown::Write);
    });
    Ok(())
}
