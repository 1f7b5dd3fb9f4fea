//! Opens an export for its first client, and closes it after its last.
//!
//! One task per export does both in turn. So they never overlap, and a client that leaves cannot interrupt them.

use super::catalog::{Catalog, Opened};
use super::in_use::InUse;
use crate::limits::LINGER;
use anyhow::{Context, Result};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tracing::warn;

type Client = oneshot::Sender<Result<Rc<InUse>>>;

struct Keeper {
    clients: mpsc::UnboundedSender<Client>,
    task: JoinHandle<()>,
}

pub struct Exports {
    pub catalog: Rc<dyn Catalog>,
    keepers: RefCell<HashMap<String, Keeper>>,
}

impl Exports {
    pub fn new(catalog: Rc<dyn Catalog>) -> Exports {
        Exports { catalog, keepers: RefCell::default() }
    }

    /// The export stays open for as long as the result is held.
    pub async fn open(&self, name: &str) -> Result<Rc<InUse>> {
        let (client, answer) = oneshot::channel();
        self.enqueue(name, client);
        answer.await.context("the server is shutting down")?
    }

    fn enqueue(&self, name: &str, client: Client) {
        let mut keepers = self.keepers.borrow_mut();
        keepers.retain(|_, keeper| !keeper.clients.is_closed());
        let keeper = keepers.entry(name.into()).or_insert_with(|| {
            let (clients, queue) = mpsc::unbounded_channel();
            Keeper { clients, task: tokio::task::spawn_local(keep(self.catalog.clone(), name.into(), queue)) }
        });
        let _ = keeper.clients.send(client);
    }

    pub async fn close(&self) {
        let tasks: Vec<_> = self.keepers.take().into_values().map(|keeper| keeper.task).collect();
        for task in tasks {
            let _ = task.await;
        }
    }
}

async fn keep(catalog: Rc<dyn Catalog>, name: String, mut queue: mpsc::UnboundedReceiver<Client>) {
    let mut next = None;
    while let Some(first) = next.take().or_else(|| queue.try_recv().ok()) {
        if first.is_closed() {
            continue;
        }
        let Opened { disk, mut follow, is_over, release } = match catalog.open(&name).await {
            Ok(opened) => opened,
            Err(error) => {
                let _ = first.send(Err(error));
                continue;
            }
        };
        disk.drive_here();
        let serve = |client: Client, users: &Weak<InUse>| {
            let shared = users.upgrade().unwrap_or_else(|| Rc::new(InUse::new(disk.clone())));
            let users = Rc::downgrade(&shared);
            let _ = client.send(Ok(shared));
            users
        };
        let mut users = serve(first, &Weak::new());
        loop {
            tokio::select! {
                client = queue.recv() => match client {
                    // The target of a second migration, for example, must not inherit the disk of a cancelled one.
                    Some(client) if is_over(users.strong_count() > 0).await.unwrap_or(false) => {
                        next = Some(client);
                        break;
                    }
                    Some(client) => users = serve(client, &users),
                    None => break,
                },
                () = tokio::time::sleep(LINGER) => if users.strong_count() == 0 { break },
                () = disk.ended() => break,
                Err(error) = &mut follow => {
                    warn!("{error:#}");
                    break;
                }
            }
        }
        if let Err(error) = release.await {
            warn!("{error:#}");
        }
    }
}
