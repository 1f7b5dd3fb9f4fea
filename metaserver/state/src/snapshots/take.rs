//! Taking snapshots. Several volumes at once: see [`groups`].

use crate::limits::MAX_SNAPSHOTS;
use crate::machine::{
    Answer, Change, Claim, Growth, LABEL_WEIGHT, Operation, Parent, STREAMS, State, TENANTS, Thing, clones, conflict,
    exists, invalid, validate_labels, validate_name,
};
use levee_proto::api::*;
use levee_proto::{Version, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One snapshot of each of the volumes, or none at all. `created_ms`: the proposer's clock, milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BeginSnapshots {
    pub request: CreateSnapshots,
    pub created_ms: u64,
}

impl Change for BeginSnapshots {
    type Answer = Vec<SnapshotInfo>;
    const LEVEL: u32 = 1;

    fn level(&self) -> u32 {
        if self.request.content.is_some() {
            return STREAMS;
        }
        if self.request.protected || !self.request.labels.is_empty() { TENANTS } else { Self::LEVEL }
    }

    fn validate(&self) -> Result<(), Problem> {
        let r = &self.request;
        if r.snapshots.is_empty() || r.snapshots.len() > MAX_SNAPSHOT_GROUP {
            return Err(invalid(format!(
                "{} snapshots asked for: 1 to {MAX_SNAPSHOT_GROUP} are allowed",
                r.snapshots.len()
            )));
        }
        r.snapshots.iter().try_for_each(|s| validate_name("snapshot", &s.snapshot))?;
        validate_labels(&r.labels)?;
        if let Some(image) = &r.image {
            validate_name("image format", &image.format)?;
        }
        if r.content.is_some() && r.snapshots.len() > 1 {
            return Err(invalid("the field 'content' is for a single snapshot"));
        }
        let mut volumes = BTreeSet::new();
        match r.snapshots.iter().find(|s| !volumes.insert(&s.volume)) {
            Some(twice) => {
                Err(invalid(format!("volume '{}' is named twice: one snapshot of each is taken", twice.volume)))
            }
            None => Ok(()),
        }
    }

    fn weight(&self) -> usize {
        self.request.snapshots.len() * 2 * (MAX_NAME + 32) + LABEL_WEIGHT * self.request.labels.len()
    }

    fn apply(&self, state: &mut State) -> Result<Vec<SnapshotInfo>, Problem> {
        let BeginSnapshots { request, created_ms } = self;
        state.check_version_is_known()?;
        let mut growth = Growth::new();
        let mut planned = Vec::with_capacity(request.snapshots.len());
        for wanted in &request.snapshots {
            let id = state.user_volume_id(&wanted.volume)?;
            let operation = match (&request.image, request.content) {
                (Some(_), _) => Operation::MakeImage,
                (None, Some(_)) => Operation::EndStream,
                (None, None) => Operation::Snapshot,
            };
            state.admit(id, operation)?;
            if request.content.is_some() {
                state.check_stream_complete(id)?;
            }
            planned.push((id, state.check_snapshot(id, wanted)?, &wanted.snapshot));
            state.check_groups(id, request)?;
            state.check_part(&mut growth, owner_of(&wanted.volume), Claim { snapshots: 1, ..Claim::default() })?;
        }
        if planned.len() > 1 {
            planned.iter().for_each(|(id, ..)| state.give_up_point(*id));
        }
        let cluster = state.cluster().filter(|_| state.level() >= STREAMS);
        for (id, next, name) in &planned {
            state.update_volume(*id, |volume| {
                let own = cluster.map(|cluster| snapshot_uuid(cluster, *id, volume.version, *created_ms));
                let snapshot = volume.freeze(*next, name, request.image.as_ref(), *created_ms);
                (snapshot.labels, snapshot.protected) = (request.labels.clone(), request.protected);
                snapshot.content = request.content.or(own).filter(|content| !content.is_nil());
            });
        }
        if planned.len() > 1 {
            state.begin_group(&planned.iter().map(|(id, ..)| *id).collect::<Vec<_>>());
        }
        for (id, ..) in &planned {
            state.versions_moved(*id);
            state.filled(*id);
        }
        let taken = planned.iter().filter_map(|(id, _, name)| state.find_snapshot(*id, name)).collect();
        for wanted in &request.snapshots {
            state.tell(EventKind::Snapshot, wanted.to_string(), "was taken");
        }
        Ok(taken)
    }

    fn things(&self, _: &Answer, _: &State) -> Vec<Thing> {
        let names = self.request.snapshots.iter().map(ToString::to_string);
        names.map(|name| (ThingKind::Snapshot, name, ChangeKind::Created)).collect()
    }
}

impl State {
    /// Only a volume that has just received a whole stream is a copy of that stream's snapshot.
    fn check_stream_complete(&self, id: VolumeId) -> Result<(), Problem> {
        let volume = &self.tables.volumes[&id];
        match self.job(id).and_then(|job| job.stream.as_ref()) {
            Some(stream) if stream.complete == volume.size => Ok(()),
            _ => Err(conflict(format!("volume '{}' has not received a whole stream: import it again", volume.name))),
        }
    }

    /// The version to go on with.
    pub(crate) fn check_snapshot(&self, id: VolumeId, wanted: &SnapshotName) -> Result<Version, Problem> {
        let volume = &self.tables.volumes[&id];
        let history = volume.history();
        if let Some((version, taken)) = history.named(&wanted.snapshot) {
            let parent = Some(Parent { volume: id, version });
            let mut trashed = self.index.trash.iter().map(|(_, id)| &self.tables.volumes[id]);
            let why = match taken.state {
                SnapshotState::Deleting if trashed.any(|clone| clone.parent == parent) => format!(
                    "snapshot {wanted} was deleted, but clones in the trash still need it: purge them, or free its \
                     name with `levee snapshot rename`"
                ),
                SnapshotState::Deleting => format!(
                    "snapshot {wanted} was deleted, but {} still need it: delete or flatten them, or choose another \
                     name",
                    clones(taken.children)
                ),
                _ => format!("there is a snapshot {wanted} already"),
            };
            return Err(exists(why));
        }
        if history.snapshots.len() >= MAX_SNAPSHOTS {
            return Err(conflict(format!(
                "volume '{}' has reached its limit of {MAX_SNAPSHOTS} snapshots: delete some",
                volume.name
            )));
        }
        volume.version.next().ok_or_else(|| {
            conflict(format!("volume '{}' has used up its versions: copy it to a new volume", volume.name))
        })
    }
}
