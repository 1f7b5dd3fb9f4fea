//! Claims a volume for its first session, and releases it after its last.
//!
//! One task for each volume does both in turn. So they never overlap, and a login that gives up interrupts neither.

use super::slots::Slots;
use super::stall::Stall;
use crate::clock::{self, sleep};
use crate::cluster::{Cluster, Placement};
use crate::limits::{LINGER, REVIEW};
use crate::unit::Unit;
use levee_host::log::ProblemLog;
use levee_proto::api::ExportedVolume;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::timeout;
use tracing::{info, warn};

#[derive(Clone)]
pub enum Found {
    Here(Rc<Unit>),
    Elsewhere(String),
}

type Logins = mpsc::UnboundedReceiver<oneshot::Sender<Found>>;

struct Keeper {
    logins: mpsc::UnboundedSender<oneshot::Sender<Found>>,
    task: JoinHandle<()>,
}

pub struct Units {
    pub cluster: Rc<dyn Cluster>,
    pub slots: Slots,
    /// By the names of their targets.
    keepers: RefCell<HashMap<String, Keeper>>,
    /// Initiators repeat a failed login at once.
    problems: Rc<RefCell<HashMap<String, ProblemLog>>>,
}

impl Units {
    pub fn new(cluster: Rc<dyn Cluster>, slots: Slots) -> Units {
        Units { cluster, slots, keepers: RefCell::default(), problems: Rc::default() }
    }

    /// `None`: the volume cannot be served now. The reason has been logged.
    pub async fn find(&self, target: &str) -> Option<Found> {
        let (login, found) = oneshot::channel();
        self.enqueue(target, login);
        found.await.ok()
    }

    fn enqueue(&self, target: &str, login: oneshot::Sender<Found>) {
        let mut keepers = self.keepers.borrow_mut();
        keepers.retain(|_, keeper| !keeper.logins.is_closed());
        let keeper = keepers.entry(target.into()).or_insert_with(|| {
            let (logins, queue) = mpsc::unbounded_channel();
            Keeper {
                logins,
                task: spawn_local(keep(self.cluster.clone(), self.problems.clone(), target.into(), queue)),
            }
        });
        drop(keeper.logins.send(login));
    }

    pub async fn close(&self) {
        let tasks: Vec<_> = self.keepers.take().into_values().map(|keeper| keeper.task).collect();
        for task in tasks {
            let _ = task.await;
        }
    }
}

async fn keep(
    cluster: Rc<dyn Cluster>,
    problems: Rc<RefCell<HashMap<String, ProblemLog>>>,
    target: String,
    mut logins: Logins,
) {
    let mut next = None;
    while let Some(login) = next.take().or_else(|| logins.try_recv().ok()) {
        let directory = cluster.directory();
        let Some(volume) = directory.volumes.get(&target).filter(|_| !login.is_closed()) else { continue };
        match cluster.open(volume).await {
            Ok(Placement::Elsewhere(portal)) => drop(login.send(Found::Elsewhere(portal))),
            Ok(Placement::Here(claim)) => {
                problems.borrow_mut().remove(&target);
                let unit = Rc::new(Unit::new(volume, claim));
                drop(login.send(Found::Here(unit.clone())));
                next = attend(&*cluster, &unit, volume, &mut logins).await;
                close(&unit).await;
            }
            Err(error) => {
                let problem = format!("cannot serve volume '{}': {error:#}", volume.name);
                problems.borrow_mut().entry(target.clone()).or_default().warn(problem);
            }
        }
    }
}

/// Returns when the unit is to be closed, with the login that has found that out.
async fn attend(
    cluster: &dyn Cluster,
    unit: &Rc<Unit>,
    volume: &ExportedVolume,
    logins: &mut Logins,
) -> Option<oneshot::Sender<Found>> {
    let (mut used, mut failed) = (clock::now(), unit.medium.failed());
    let (name, mut stall, mut gives_way) = (&volume.name, Stall::new(), false);
    loop {
        let login = tokio::select! {
            login = logins.recv() => Some(login?),
            () = sleep(REVIEW) => None,
            () = &mut failed => return None,
        };
        if let Err(why) = unit.tenure.review() {
            warn!("the sessions of volume '{name}' are closed: {why}");
            return login;
        }
        let (directory, sessions) = (cluster.directory(), unit.sessions());
        let gave_way = std::mem::replace(&mut gives_way, stall.check(unit, cluster.is_cut_off()));
        match (gave_way, gives_way) {
            (false, true) => warn!("the sessions of volume '{name}' are closed: this target is cut off"),
            (true, false) => info!("volume '{name}' responds again"),
            _ => {}
        }
        for session in &sessions {
            if gives_way || directory.access(&unit.name, &session.access.name) != Some(&session.access) {
                session.close();
            }
        }
        // Without the meta servers, the volume could not be claimed again.
        if login.is_some() || !sessions.is_empty() || cluster.is_cut_off() {
            used = clock::now();
        }
        if unit.is_closed() || clock::now() >= used + LINGER {
            return login;
        }
        let Some(login) = login else { continue };
        if !gives_way {
            drop(login.send(Found::Here(unit.clone())));
        } else if let Ok(Some(portal)) = cluster.substitute(volume.id).await {
            drop(login.send(Found::Elsewhere(portal)));
        }
    }
}

/// Commands that have not ended are never sent again. The next attachment fences them.
async fn close(unit: &Unit) {
    unit.close();
    unit.medium.close().await;
    if !matches!(timeout(LINGER, unit.tenure.release()).await, Ok(Ok(()))) {
        warn!("{} stays attached until the meta servers respond", unit.name);
    }
}
