//! Watches the attachments of the volumes that are staged on this host.
//!
//! Kubernetes may take a volume from a host without telling it. Its pod must then get no socket of a later attachment,
//! and its device must fail. The device sees to that itself, but only while it has a valid token.

use super::call::{Driver, found};
use crate::limits::{RECHECK_TIME, WATCH_PAUSE};
use crate::record::Record;
use anyhow::Result;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Instant, SystemTime};
use tracing::{error, warn};

enum Checked {
    /// When, and the time at which the socket was created, if there was one.
    At(Instant, Option<SystemTime>),
    Fenced,
}

pub async fn watch(driver: &Driver) -> Infallible {
    let mut by_tenure = BTreeMap::new();
    loop {
        let mut before = std::mem::take(&mut by_tenure);
        // A target closes the sessions of a node that has lost the volume.
        let is_watched = |it: &Record| it.driver == driver.host.endpoint && it.attached.iscsi_target.is_none();
        for record in Record::all().filter(is_watched) {
            let tenure = record.attached.tenure;
            match check(driver, &record, before.remove(&tenure)).await {
                Ok(checked) => _ = by_tenure.insert(tenure, checked),
                Err(error) => warn!("cannot check the attachment of '{}': {error:#}", record.volume),
            }
        }
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

async fn check(driver: &Driver, record: &Record, last: Option<Checked>) -> Result<Checked> {
    let created = record.attached.socket.metadata().and_then(|socket| socket.modified()).ok();
    match last {
        Some(Checked::At(time, seen)) if seen != created || time.elapsed() >= RECHECK_TIME => {}
        Some(valid) => return Ok(valid),
        None => {}
    }
    let volume = found(driver.connect()?.volume(&record.volume).await)?;
    if volume.as_ref().is_some_and(|volume| record.attached.recorded().is_held(volume)) {
        driver.host.reconnect(record)?;
        return Ok(Checked::At(Instant::now(), created));
    }
    driver.host.fence(record)?;
    error!("volume '{}' has left this node while it was staged here: its pods here get I/O errors", record.volume);
    Ok(Checked::Fenced)
}

/// On a thread of its own, because a restart waits for the cluster.
pub fn recover_devices(driver: Arc<Driver>) -> std::io::Result<()> {
    let recover = move || {
        loop {
            std::thread::sleep(RECHECK_TIME);
            if let Err(error) = driver.host.recover_devices() {
                warn!("cannot restart the process of a device yet: {error:#}");
            }
        }
    };
    std::thread::Builder::new().name("recovery".into()).spawn(recover).map(drop)
}
