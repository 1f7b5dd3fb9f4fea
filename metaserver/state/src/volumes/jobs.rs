//! What commands do to whole volumes: see [`levee_proto::api::VolumeJob`].
//!
//! A mark on the volume that its command sets before it begins and takes away when it is done. What a command that died
//! has left keeps it: an import for ever, the others until the leader has cleaned up behind them.

use crate::machine::{
    Answer, CONDITIONS, Change, OnVolume, Operation, STREAMS, State, Thing, VolumeCondition, invalid, not_found,
};
use crate::volumes::attach::Detach;
use crate::volumes::delete::DeleteVolume;
use levee_proto::VolumeId;
use levee_proto::api::{BeginJob, JobKind, MAX_JOB_BY, MAX_STREAM_ID, Problem, StreamProgress, VolumeInfo, VolumeJob};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A command begins to work on a whole volume. It takes the place of another one: whether that one's command is gone is
/// the proposer's to know.
impl Change for OnVolume<BeginJob> {
    type Answer = VolumeInfo;
    const LEVEL: u32 = CONDITIONS;

    fn level(&self) -> u32 {
        if self.request.stream.is_some() { STREAMS } else { Self::LEVEL }
    }

    fn validate(&self) -> Result<(), Problem> {
        let by = &self.request.by;
        if by.is_empty() || by.len() > MAX_JOB_BY || by.chars().any(char::is_control) {
            return Err(invalid(format!("the field 'by' must be 1 to {MAX_JOB_BY} bytes of plain text")));
        }
        let is_import = self.request.kind == JobKind::Import;
        if self.request.stream.as_ref().is_some_and(|stream| !is_import || stream.id.len() > MAX_STREAM_ID) {
            return Err(invalid(format!("only an import has a stream, whose id has at most {MAX_STREAM_ID} bytes")));
        }
        Ok(())
    }

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let OnVolume { name, request } = self;
        let id = state.user_volume_id(name)?;
        let (volume, is_import) = (&state.tables.volumes[&id], request.kind == JobKind::Import);
        state.admit(id, if is_import { Operation::Import } else { Operation::Export })?;
        let holds_data = !volume.chunks.is_empty() || volume.parent.is_some();
        // An import that has begun may go on, or start over: what the volume held before is lost already.
        if is_import && holds_data && !state.is_in(id, VolumeCondition::Importing) {
            state.admit(id, Operation::Overwrite)?;
        }
        // Otherwise the attachment is that of the earlier job.
        if state.job(id).is_none() {
            state.admit(id, Operation::BeginJob)?;
        }
        let BeginJob { id: job, kind, by, stream } = request.clone();
        let stream = stream.map(|stream| progress(name, state.job(id), job, stream)).transpose()?;
        let renewed_ms = state.clock_ms();
        let before = state.tables.jobs.get(&id).filter(|before| before.id == job);
        let since_ms = before.map_or(renewed_ms, |before| before.since_ms);
        state.tables.recovery.imports.remove(&id);
        state.tables.jobs.insert(id, VolumeJob { id: job, kind, by, since_ms, renewed_ms, stream });
        state.volume_info(id)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        Vec::new()
    }
}

/// The progress to record when `job` reports `stream`. Only the job that is under way may advance it.
fn progress(
    name: &str,
    before: Option<&VolumeJob>,
    job: Uuid,
    stream: StreamProgress,
) -> Result<StreamProgress, Problem> {
    let recorded = before.and_then(|before| before.stream.as_ref()).filter(|recorded| recorded.id == stream.id);
    let is_renewal = before.is_some_and(|before| before.id == job);
    match recorded {
        _ if !is_renewal && stream.complete == 0 => Ok(stream),
        Some(&StreamProgress { complete, .. }) if !is_renewal && complete < stream.complete => Err(not_found(format!(
            "volume '{name}' is complete only up to byte {complete}: continue with `export-diff --after {complete}`"
        ))),
        Some(recorded) => Ok(StreamProgress { complete: recorded.complete.max(stream.complete), ..stream }),
        None => Err(not_found(format!(
            "volume '{name}' lacks the beginning of this stream, because the interrupted import was of something \
             else: use `export-diff` without --after"
        ))),
    }
}

/// The command is done. A volume that has another job by now keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndJob {
    pub name: String,
    pub id: Uuid,
}

impl Change for EndJob {
    type Answer = VolumeInfo;
    const LEVEL: u32 = CONDITIONS;

    fn apply(&self, state: &mut State) -> Result<VolumeInfo, Problem> {
        let id = state.user_volume_id(&self.name)?;
        if state.tables.jobs.get(&id).is_some_and(|there| there.id == self.id) {
            state.tables.jobs.remove(&id);
        }
        state.volume_info(id)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        Vec::new()
    }
}

/// One step of cleaning up behind a command that is dead, unless it has said meanwhile that it goes on, or somebody
/// else has the volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanUpJob {
    pub volume: VolumeId,
    pub job: Uuid,
    pub renewed_ms: u64,
}

impl Change for CleanUpJob {
    type Answer = ();
    const LEVEL: u32 = CONDITIONS;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let CleanUpJob { volume, job, renewed_ms } = *self;
        let unchanged = |there: &&VolumeJob| there.id == job && there.renewed_ms == renewed_ms;
        let Some(kind) = state.tables.jobs.get(&volume).filter(unchanged).map(|there| there.kind) else {
            return Ok(());
        };
        let name = state.tables.volumes[&volume].name.clone();
        if state.tables.volumes[&volume].user().is_some() {
            Detach { name }.apply(state)?;
        } else if kind == JobKind::Copy && !state.tables.volumes[&volume].protected {
            DeleteVolume { name }.apply(state)?;
        } else if kind != JobKind::Import {
            state.tables.jobs.remove(&volume);
        }
        Ok(())
    }
}
