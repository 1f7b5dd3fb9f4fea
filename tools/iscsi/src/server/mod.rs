//! Accepts connections, and bounds them.
//!
//! Strangers are counted apart from sessions, so that they cannot take their places. They cause no log lines.

mod slots;
mod stall;
mod units;

pub use slots::Slots;
pub use units::Units;

use crate::cluster::Cluster;
use crate::iscsi::{self, Applicant, Status};
use crate::limits::{DEAD_PEER, LOGIN_TIME, MAX_SURPLUS_LOGINS, OPEN_TIME};
use anyhow::{Context, Result};
use levee_export::limits::ACCEPT_PAUSE;
use levee_export::nbd::{make_room, tune};
use socket2::SockRef;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::Poll;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{sleep, timeout};
use tracing::warn;
use units::Found;

/// Serves until `stop` completes, then releases all volumes.
pub async fn serve(listeners: &[TcpListener], cluster: Rc<dyn Cluster>, slots: Slots, stop: impl Future<Output = ()>) {
    let units = Rc::new(Units::new(cluster, slots));
    let work = async {
        tokio::select! {
            () = accept(listeners, &units) => {}
            () = stop => {}
        }
        units.close().await;
    };
    LocalSet::new().run_until(work).await;
}

/// Begins with another listener each time, so that a flood on one network does not starve the other.
async fn next_connection(listeners: &[TcpListener], turn: &mut usize) -> std::io::Result<(TcpStream, SocketAddr)> {
    *turn = (*turn + 1) % listeners.len();
    std::future::poll_fn(|context| {
        let mut polls = listeners[*turn..].iter().chain(&listeners[..*turn]).map(|it| it.poll_accept(context));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

async fn accept(listeners: &[TcpListener], units: &Rc<Units>) {
    let mut turn = 0;
    let (mut logins, mut sessions, mut strangers) = (JoinSet::new(), JoinSet::<Result<()>>::new(), Vec::new());
    loop {
        tokio::select! {
            biased;
            Some(ended) = sessions.join_next() => {
                // An initiator that just hangs up is not worth a line.
                if let Ok(Err(error)) = ended && !error.is::<std::io::Error>() {
                    warn!("{error:#}");
                }
            }
            Some(login) = logins.join_next() => {
                let Ok(Ok(Ok(Some((mut stream, applicant))))) = login else { continue };
                if sessions.len() < units.slots.max + MAX_SURPLUS_LOGINS {
                    sessions.spawn_local(attend(stream, applicant, units.clone()));
                } else {
                    let mut sender = Applicant::refuse(applicant, Status::OutOfResources);
                    drop(timeout(ACCEPT_PAUSE, sender.flush(&mut stream)).await);
                }
            }
            accepted = next_connection(listeners, &mut turn) => match accepted {
                Ok((stream, peer)) => {
                    make_room(&mut strangers);
                    let login = timeout(LOGIN_TIME, log_in(stream, units.cluster.clone()));
                    strangers.push((Some(peer.ip()), logins.spawn_local(login)));
                    // A flood must leave time for commands, and for closing what was displaced.
                    tokio::task::yield_now().await;
                }
                Err(_) => sleep(ACCEPT_PAUSE).await,
            },
        }
    }
}

async fn log_in(mut stream: TcpStream, cluster: Rc<dyn Cluster>) -> Result<Option<(TcpStream, Applicant)>> {
    tune(&stream)?;
    SockRef::from(&stream).set_tcp_user_timeout(Some(DEAD_PEER))?;
    let local = stream.local_addr()?.ip();
    Ok(iscsi::authenticate(&mut stream, &*cluster, local).await?.map(|applicant| (stream, applicant)))
}

/// Ends the login, and serves its session.
pub async fn attend(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    applicant: Applicant,
    units: Rc<Units>,
) -> Result<()> {
    let isid = (!applicant.access.by_name).then(|| applicant.isid.clone());
    let Some(_slot) = units.slots.take((applicant.target.clone(), applicant.access.name.clone(), isid)) else {
        return turn_away(stream, applicant, &units).await;
    };
    // Access may have ended since the login began.
    let is_allowed =
        || units.cluster.directory().access(&applicant.target, &applicant.access.name) == Some(&applicant.access);
    let join = async {
        units.cluster.refresh().await.unwrap_or_default();
        is_allowed().then_some(())?;
        match units.find(&applicant.target).await? {
            Found::Here(unit) => {
                Some(Ok((unit.join(applicant.access.clone(), applicant.isid.clone(), is_allowed).await?, unit)))
            }
            Found::Elsewhere(portal) => Some(Err(portal)),
        }
    };
    let mut sender = match timeout(OPEN_TIME, join).await.ok().flatten() {
        Some(Ok((session, unit))) => {
            let initiator = applicant.access.name.clone();
            let served = iscsi::serve(stream, applicant.accept(), units.cluster.clone(), unit, session).await;
            return served.with_context(|| format!("a session of {initiator} was closed"));
        }
        Some(Err(portal)) => applicant.redirect(&portal, &units.cluster.directory()),
        None => applicant.refuse(Status::Unavailable),
    };
    Ok(timeout(LOGIN_TIME, sender.flush(&mut stream)).await??)
}

/// For a target that has become full during the login, or that has the volume already.
async fn turn_away(mut stream: impl AsyncWrite + Unpin, applicant: Applicant, units: &Units) -> Result<()> {
    let directory = units.cluster.refresh().await.ok().map(|()| units.cluster.directory());
    let volume = directory.as_ref().and_then(|directory| directory.volumes.get(&applicant.target));
    let other = match volume {
        Some(volume) => units.cluster.locate(volume).await.unwrap_or_default(),
        None => None,
    };
    let mut sender = match other {
        Some(portal) => applicant.redirect(&portal, &units.cluster.directory()),
        None => {
            warn!("a login was refused: there are {} sessions; see --max-connections", units.slots.max);
            applicant.refuse(Status::OutOfResources)
        }
    };
    Ok(timeout(LOGIN_TIME, sender.flush(&mut stream)).await??)
}
