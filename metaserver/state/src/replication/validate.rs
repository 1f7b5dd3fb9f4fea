//! Checks of what operators and other sites send.

use crate::limits::{MAX_COPIES, MAX_TERM};
use crate::machine::{invalid, validate_failover, validate_full_name, validate_labels, validate_name, validate_reason};
use crate::volumes::create::{validate_copies, validate_size};
use levee_proto::api::*;
use std::collections::BTreeSet;

pub(super) fn validate_settings(settings: &ReplicationSettings) -> Result<(), Problem> {
    let ReplicationSettings { interval_seconds, rate, copies } = *settings;
    let why = match () {
        () if !(MIN_INTERVAL_S..=MAX_INTERVAL_S).contains(&interval_seconds) => {
            format!("interval_seconds must be {MIN_INTERVAL_S} to {MAX_INTERVAL_S}, not {interval_seconds}")
        }
        () if rate.is_some_and(|rate| rate < MIN_REPLICATION_RATE) => {
            format!("rate must be at least {MIN_REPLICATION_RATE} bytes per second")
        }
        () if copies.is_some_and(|copies| !(1..=MAX_COPIES).contains(&copies)) => {
            format!("copies must be 1 to {MAX_COPIES}")
        }
        () => return Ok(()),
    };
    Err(invalid(why))
}

pub(super) fn validate_peers(peers: &[String]) -> Result<(), Problem> {
    if (1..=MAX_PEERS).contains(&peers.len()) && peers.iter().all(|peer| split_peer(peer).is_some()) {
        return Ok(());
    }
    Err(invalid(format!("peers must be 1 to {MAX_PEERS} addresses of the form HOST:PORT")))
}

pub(super) fn validate_count(count: usize) -> Result<(), Problem> {
    if (1..=MAX_GROUP_VOLUMES).contains(&count) {
        return Ok(());
    }
    Err(invalid(format!("a replication group has 1 to {MAX_GROUP_VOLUMES} volumes, not {count}")))
}

pub(super) fn validate_names<'a>(names: impl Iterator<Item = &'a String>) -> Result<(), Problem> {
    let mut seen = BTreeSet::new();
    for name in names {
        validate_full_name("volume", name)?;
        if !seen.insert(name) {
            return Err(invalid(format!("volume '{name}' is named twice")));
        }
    }
    if seen.len() > 2 * MAX_GROUP_VOLUMES { validate_count(seen.len()) } else { Ok(()) }
}

pub(super) fn validate_members(names: &[String]) -> Result<(), Problem> {
    validate_count(names.len())?;
    validate_names(names.iter())
}

fn validate_state(state: &SiteState) -> Result<(), Problem> {
    if (1..=MAX_TERM).contains(&state.term) && state.points.len() <= MAX_POINTS {
        return Ok(());
    }
    Err(invalid("the other site's term or number of points is out of range"))
}

fn validate_volume(volume: &OfferedVolume) -> Result<(), Problem> {
    validate_full_name("volume", &volume.name)?;
    validate_size(&volume.name, volume.size, crate::LEVEL)?;
    validate_copies(&volume.name, volume.copies, volume.min_copies)?;
    validate_failover(volume.failover.as_deref())?;
    volume.volume_type.iter().try_for_each(|name| validate_name("volume type", name))?;
    validate_labels(&volume.labels)
}

pub(super) fn validate_step(step: &ReplicatorStep) -> Result<(), Problem> {
    use ReplicatorStep::*;
    match step {
        Claim { node } => validate_name("node", node),
        Accept { node, greeting } => {
            validate_name("node", node)?;
            validate_name("replication group", &greeting.name)?;
            validate_settings(&greeting.settings)?;
            validate_peers(&greeting.addresses)?;
            validate_state(&greeting.state)
        }
        Release { problem } | Compared { problem, .. } => problem.as_deref().map_or(Ok(()), validate_reason),
        Missing { volumes } => {
            validate_count(volumes.len().max(1))?;
            validate_names(volumes.iter().map(|volume| &volume.name))?;
            volumes.iter().try_for_each(|volume| validate_reason(&volume.reason))
        }
        Heard { peer } => validate_state(peer),
        Read { keys, .. } => validate_count(keys.len().max(1)),
        Confirm { settings, .. } => settings.iter().try_for_each(validate_settings),
        Adopt { volume, .. } => validate_volume(volume),
        Begin { offer } => {
            validate_count(offer.volumes.len())?;
            validate_count(offer.in_base.len().max(1))?;
            validate_settings(&offer.settings)?;
            offer.volumes.iter().try_for_each(validate_volume)
        }
        Look | Renew | Open | Take | Discard { .. } | Delivered { .. } => Ok(()),
        Dismiss { .. } | Advance { .. } | Commit { .. } | Abandon => Ok(()),
    }
}
