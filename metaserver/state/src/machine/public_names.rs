//! What messages call the volumes that users do not see, and whose own names mean nothing to them.

use crate::machine::records::volumes::Volume;
use crate::machine::state::State;
use levee_proto::VolumeId;
use std::fmt;

/// A volume that users know, and how the one that is meant belongs to it.
pub struct PublicName<'a> {
    pub name: &'a str,
    /// Absent if that is the volume itself.
    pub remark: Option<&'static str>,
}

impl fmt::Display for PublicName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.name)?;
        self.remark.map_or(Ok(()), |remark| write!(f, " ({remark})"))
    }
}

impl State {
    /// For a deleted volume, this searches all volumes.
    pub fn public_name(&self, id: VolumeId) -> PublicName<'_> {
        let Some(volume) = self.volume(id) else { return PublicName { name: "", remark: None } };
        let (name, remark) = match (&volume.trashed, volume.history().mirror) {
            (Some(trashed), _) => (trashed.name.as_str(), "in the trash"),
            (None, Some(of)) => (self.public_name(of.volume).name, "extra copies for its clones"),
            (None, None) if volume.history().deleted => {
                let clone = self.clones_of(id).min_by_key(|clone| clone.trashed.is_some());
                let name = clone.map(|clone| clone.trashed.as_ref().map_or(&clone.name, |trashed| &trashed.name));
                (name.unwrap_or(&volume.name).as_str(), "data that it inherits")
            }
            (None, None) => return PublicName { name: &volume.name, remark: None },
        };
        PublicName { name, remark: Some(remark) }
    }

    /// The same by name; `None` unless the volume is hidden.
    pub fn public_name_of_hidden(&self, name: &str) -> Option<PublicName<'_>> {
        let id = self.index.volume_by_name.get(name).filter(|id| self.tables.volumes[*id].is_hidden())?;
        Some(self.public_name(*id))
    }

    /// The descendants that users have made, also those in the trash.
    pub fn clones_of(&self, ancestor: VolumeId) -> impl Iterator<Item = &Volume> {
        let descends = move |id: VolumeId| self.with_ancestors(id).skip(1).any(|(other, _)| other == ancestor);
        let is_users = |it: &Volume| !it.read_only && (it.trashed.is_some() || !it.is_hidden());
        self.tables.volumes.iter().filter(move |(id, it)| is_users(it) && descends(**id)).map(|(_, volume)| volume)
    }
}
