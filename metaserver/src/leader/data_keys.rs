//! What the leader does with the data keys of volumes: it makes them, hands them to gateways, and wraps them again
//! after a rotation.
//!
//! A gateway gets only what was unwrapped from the committed state. So nothing is ever written under a key that the
//! group could lose, or that has lost a race against another.

use crate::app::App;
use crate::limits::{KEY_LOOK, KEY_TRIES, PROVIDER_CHECK};
use crate::members::keys::{Purpose, confirm};
use crate::origin::Origin;
use levee_meta_state::limits::MAX_WRAPS;
use levee_meta_state::{ChangeKey, KeyChange, OwnedKey, ProviderKey, Rewrapped, VolumeKey};
use levee_proto::api::{DataKey, OpenedVolume, Problem, ProblemKind};
use levee_proto::{Epoch, VolumeId};
use levee_trust::new_data_key;
use std::sync::Arc;

/// Keeps this member's keys current, and completes rotations while it leads, whoever began them.
pub async fn run(app: Arc<App>) {
    tokio::join!(follow(&app), complete_rotations(&app));
}

async fn follow(app: &App) {
    loop {
        app.keys.follow(&app.replicated.read(|state| state.project_keys().clone()));
        tokio::time::sleep(KEY_LOOK).await;
    }
}

async fn complete_rotations(app: &App) {
    loop {
        let (keys, mut delay) = (app.replicated.read(|state| state.project_keys().clone()), KEY_LOOK);
        for (project, key) in keys.iter().filter(|(_, key)| key.previous.is_some() && app.leader() == Some(app.id)) {
            if let Err(problem) = complete_rotation(app, project, &key.current).await {
                tracing::debug!("the rotation of the key of project {project} waits: {}", problem.detail);
                delay = PROVIDER_CHECK.0;
            }
        }
        tokio::time::sleep(delay).await;
    }
}

async fn complete_rotation(app: &App, project: &str, new: &ProviderKey) -> Result<(), Problem> {
    // The old wrappings are about to be lost. The voters may have changed since the rotation began.
    app.keys.get(project, new).await?;
    let confirmed = confirm(app, project, new, Purpose::Rotation).await;
    confirmed.map_err(|(member, why)| Problem::new(ProblemKind::Conflict, why.describe(member)))?;
    for some in app.replicated.read(|state| state.keys_to_rewrap(project)).chunks(MAX_WRAPS) {
        wrap(app, project, some).await?;
    }
    commit(app, project, KeyChange::Retire).await
}

/// Adds the keys that the gateway needs, or else the reason, which the gateway reports as the volume's state.
pub async fn add_to(app: &App, opened: &mut OpenedVolume) -> Result<(), Problem> {
    let Some(encryption) = &mut opened.encryption else { return Ok(()) };
    // A rotation may replace the project's key in the middle of an attempt.
    for _ in 0..KEY_TRIES {
        match of_gateway(app, opened.id, opened.epoch).await {
            Ok(keys) => {
                (encryption.keys, encryption.problem) = (keys, None);
                break;
            }
            Err(problem) if problem.kind == ProblemKind::Conflict => encryption.problem = Some(problem.detail),
            Err(problem) => return Err(problem),
        }
    }
    Ok(())
}

async fn of_gateway(app: &App, id: VolumeId, epoch: Epoch) -> Result<Vec<DataKey>, Problem> {
    let needed = || app.replicated.read(|state| state.keys_of_gateway(id, epoch));
    for new in needed()?.iter().filter(|one| one.key == VolumeKey::Pending) {
        wrap(app, &new.project, std::slice::from_ref(new)).await?;
    }
    let mut keys = Vec::new();
    for one in needed()? {
        keys.push(plain(app, &one).await?);
    }
    Ok(keys)
}

/// Commits data keys under the project's present key; those that are pending are made first.
async fn wrap(app: &App, project: &str, some: &[OwnedKey]) -> Result<(), Problem> {
    let current = app.replicated.read(|state| state.project_key(project).cloned())?.current;
    let (wrapping, mut keys) = (app.keys.get(project, &current).await?, Vec::new());
    for one in some {
        let key = if one.key == VolumeKey::Pending { new_data_key() } else { plain(app, one).await? };
        let (volume, before) = (one.volume, one.key.wrapped_by().map(String::from));
        keys.push(Rewrapped { volume, before, wrapped: wrapping.wrap_data_key(volume, &key) });
    }
    commit(app, project, KeyChange::Wrap { by: current.fingerprint, keys }).await
}

async fn plain(app: &App, OwnedKey { volume, project, key }: &OwnedKey) -> Result<DataKey, Problem> {
    let unusable = || Problem::new(ProblemKind::Conflict, format!("the key of volume {volume} cannot be unwrapped"));
    let VolumeKey::Wrapped { by, wrapped } = key else { return Err(unusable()) };
    let by = app.replicated.read(|state| state.project_keys().get(project)?.find(by).cloned()).ok_or_else(unusable)?;
    app.keys.get(project, &by).await?.unwrap_data_key(*volume, wrapped).ok_or_else(unusable)
}

/// Commits a change as the leader's own.
pub async fn commit(app: &App, project: &str, change: KeyChange) -> Result<(), Problem> {
    app.proposer.propose(&Origin::default(), ChangeKey { project: project.into(), change }).await
}
