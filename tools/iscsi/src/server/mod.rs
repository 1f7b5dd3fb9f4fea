//! Accepts connections, and bounds them.
//!
//! Strangers are counted apart from sessions, so that they cannot take their places. They cause no log lines.

mod stall;
mod units;

pub use units::Units;

use crate::cluster::Cluster;
use crate::iscsi::{self, Applicant, Status};
use crate::limits::{DEAD_PEER, LOGIN_TIME, OPEN_TIME};
use anyhow::{Context, Result};
use levee_export::limits::ACCEPT_PAUSE;
use levee_export::nbd::{make_room, tune};
use socket2::SockRef;
use std::rc::Rc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{sleep, timeout};
use tracing::warn;
use units::Found;

/// Serves until `stop` completes, then releases all volumes.
pub async fn serve(
    listener: TcpListener,
    cluster: Rc<dyn Cluster>,
    max_sessions: usize,
    stop: impl Future<Output = ()>,
) {
    let units = Rc::new(Units::new(cluster));
    let work = async {
        tokio::select! {
            () = accept(listener, &units, max_sessions) => {}
            () = stop => {}
        }
        units.close().await;
    };
    LocalSet::new().run_until(work).await;
}

async fn accept(listener: TcpListener, units: &Rc<Units>, max_sessions: usize) {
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
                if sessions.len() < max_sessions {
                    sessions.spawn_local(attend(stream, applicant, units.clone()));
                } else {
                    warn!("a login was refused: there are {max_sessions} sessions; see --max-connections");
                    let mut sender = Applicant::refuse(applicant, Status::OutOfResources);
                    drop(timeout(ACCEPT_PAUSE, sender.flush(&mut stream)).await);
                }
            }
            accepted = listener.accept() => match accepted {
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
    Ok(iscsi::authenticate(&mut stream, &*cluster).await?.map(|applicant| (stream, applicant)))
}

/// Ends the login, and serves its session.
pub async fn attend(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    applicant: Applicant,
    units: Rc<Units>,
) -> Result<()> {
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
        Some(Err(portal)) => applicant.redirect(&portal),
        None => applicant.refuse(Status::Unavailable),
    };
    Ok(timeout(LOGIN_TIME, sender.flush(&mut stream)).await??)
}
