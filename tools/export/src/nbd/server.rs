//! Accepts connections, and bounds them.
//!
//! Strangers are counted apart from authenticated clients, so that they cannot take their places. They cause no log
//! lines and no requests to the cluster.

use super::catalog::Catalog;
use super::exports::Exports;
use super::handshake::Client;
use super::listener::{Accepted, Listener};
use super::negotiate::negotiate;
use super::order::Connections;
use super::transmit::transmit;
use crate::limits::{ACCEPT_PAUSE, HANDSHAKE_TIME, MAX_STRANGERS, NEGOTIATION_TIME};
use anyhow::{Context, Result};
use std::net::IpAddr;
use std::rc::Rc;
use tokio::task::{AbortHandle, JoinSet, LocalSet};
use tokio::time::{sleep, timeout};
use tracing::warn;

/// Serves until `stop` completes, then closes all exports.
pub async fn serve(listener: Listener, catalog: Rc<dyn Catalog>, max_clients: usize, stop: impl Future<Output = ()>) {
    let exports = Rc::new(Exports::new(catalog));
    let work = async {
        // In a task of its own, or it would be polled with each batch of requests.
        let mut accepting = JoinSet::new();
        accepting.spawn_local(accept(listener, exports.clone(), max_clients));
        tokio::select! {
            Some(Err(error)) = accepting.join_next() => std::panic::resume_unwind(error.into_panic()),
            () = stop => accepting.shutdown().await,
        }
        exports.close().await;
    };
    LocalSet::new().run_until(work).await;
}

async fn accept(listener: Listener, exports: Rc<Exports>, max_clients: usize) {
    let (mut handshakes, mut clients, mut strangers) = (JoinSet::new(), JoinSet::<Result<()>>::new(), Vec::new());
    let connections = Rc::new(Connections::new(matches!(listener, Listener::Unix(..))));
    loop {
        tokio::select! {
            biased;
            Some(ended) = clients.join_next() => {
                // A client that just hangs up is not worth a line.
                if let Ok(Err(error)) = ended && !error.is::<std::io::Error>() {
                    warn!("an NBD connection was closed: {error:#}");
                }
            }
            Some(admitted) = handshakes.join_next() => {
                let Ok(Ok(Ok(client))) = admitted else { continue };
                if clients.len() < max_clients {
                    clients.spawn_local(attend(client, exports.clone(), connections.clone()));
                } else {
                    warn!("a client was refused: {max_clients} are connected; see --max-connections");
                }
            }
            accepted = listener.accept() => match accepted {
                Ok(Accepted { stream, address, tls }) => {
                    make_room(&mut strangers);
                    let handshake = timeout(HANDSHAKE_TIME, Client::admit(stream, tls));
                    strangers.push((address, handshakes.spawn_local(handshake)));
                    // A flood must leave time for requests, and for closing what was displaced.
                    tokio::task::yield_now().await;
                }
                Err(_) => sleep(ACCEPT_PAUSE).await,
            },
        }
    }
}

/// At the limit, ends the oldest handshake of the address that has most: a flood displaces only itself.
pub fn make_room(strangers: &mut Vec<(Option<IpAddr>, AbortHandle)>) {
    strangers.retain(|(_, task)| !task.is_finished());
    let share = |index: &usize| strangers.iter().filter(|(address, _)| *address == strangers[*index].0).count();
    if strangers.len() >= MAX_STRANGERS
        && let Some(index) = (0..strangers.len()).rev().max_by_key(share)
    {
        strangers.remove(index).1.abort();
    }
}

async fn attend(mut client: Client, exports: Rc<Exports>, connections: Rc<Connections>) -> Result<()> {
    let chosen = timeout(NEGOTIATION_TIME, negotiate(&mut client, &exports)).await;
    let Some(chosen) = chosen.context("no export was opened in time")?? else { return Ok(()) };
    transmit(client.stream, connections.join(chosen.in_use.disk.clone()), chosen.extensions).await
}
