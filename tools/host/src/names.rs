//! Checks the names of volumes and snapshots, from users and from the clients of services.

use levee_proto::api::{MAX_NAME, SnapshotName, is_valid_full_name, is_valid_name};

/// Name of a volume, image or schedule: `NAME` or `PROJECT:NAME`.
pub fn volume(text: &str) -> Result<String, String> {
    if is_valid_full_name(text) { Ok(text.into()) } else { name(text) }
}

/// A name without a project, such as that of a node.
pub fn name(text: &str) -> Result<String, String> {
    if is_valid_name(text) {
        return Ok(text.into());
    }
    if let Some(snapshot) = SnapshotName::parse(text) {
        return Err(format!(
            "this command does not take a snapshot; `levee volume create NAME --from {snapshot}` makes a volume of it"
        ));
    }
    Err(format!("a name consists of up to {MAX_NAME} letters, digits, '.', '_' and '-', the first a letter or digit"))
}

/// `VOLUME@NAME`.
pub fn snapshot(text: &str) -> Result<SnapshotName, String> {
    SnapshotName::parse(text)
        .ok_or_else(|| format!("'{text}' is not a snapshot name: use VOLUME@NAME, such as vm1@monday"))
}

/// What can be attached: a volume, or a snapshot as `VOLUME@NAME`.
pub fn attachable(text: &str) -> Result<String, String> {
    if SnapshotName::parse(text).is_some() { Ok(text.into()) } else { volume(text) }
}

/// A snapshot of a volume, or the volume as it is.
#[derive(Clone, Debug)]
pub struct Moment {
    pub volume: String,
    pub snapshot: Option<String>,
}

impl std::fmt::Display for Moment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.volume)?;
        self.snapshot.as_ref().map_or(Ok(()), |snapshot| write!(f, "@{snapshot}"))
    }
}

/// `VOLUME@NAME` or `VOLUME`.
pub fn moment(text: &str) -> Result<Moment, String> {
    if is_valid_full_name(text) {
        return Ok(Moment { volume: text.into(), snapshot: None });
    }
    snapshot(text).map(|s| Moment { volume: s.volume, snapshot: Some(s.snapshot) })
}
