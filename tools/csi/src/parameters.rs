//! The parameters of storage classes and snapshot classes.

use crate::topology::LEVELS;
use levee_proto::api::{DiskClass, VolumeOptions, is_valid_name, shown_name};
use std::collections::BTreeMap;
use tonic::{Result, Status};

pub type Map = BTreeMap<String, String>;

/// The parameter that selects a mapped device, a socket or iSCSI. It reaches the node in the volume's context.
pub const MODE: &str = "mode";
pub const VHOST_USER: &str = "vhost-user";
pub const ISCSI: &str = "iscsi";
/// The sidecars of Kubernetes add keys with this prefix.
const KUBERNETES: &str = "csi.storage.k8s.io/";

#[derive(Default)]
pub struct Parameters {
    pub copies: Option<u8>,
    pub min_copies: Option<u8>,
    pub class: Option<DiskClass>,
    /// One of [`LEVELS`].
    pub pin: Option<String>,
    pub options: VolumeOptions,
}

impl Parameters {
    pub fn parse(given: &Map) -> Result<Parameters> {
        let mut parsed = Parameters::default();
        for (key, value) in of_class(given) {
            parsed.set(key, value).ok_or_else(|| {
                let valid = "copies and minCopies (1 to 5), class (ssd, hdd), encrypt (true, false), type, \
                             mode (device, vhost-user, iscsi) and pin (zone, rack, node)";
                let given = shown_name(&format!("{key}: {value}"));
                Status::invalid_argument(format!("the parameter {given:?} is not valid: there are {valid}"))
            })?;
        }
        for (key, name) in [("pvc/namespace", "namespace"), ("pvc/name", "claim")] {
            let value = given.get(&format!("{KUBERNETES}{key}")).filter(|value| is_valid_name(value));
            parsed.options.labels.extend(value.map(|value| (label(name), value.clone())));
        }
        Ok(parsed)
    }

    fn set(&mut self, key: &str, value: &str) -> Option<()> {
        let count = || value.parse().ok().filter(|count| *count > 0);
        match (key, value) {
            ("copies", _) => self.copies = Some(count()?),
            ("minCopies", _) => self.min_copies = Some(count()?),
            ("class", "ssd") => self.class = Some(DiskClass::Ssd),
            ("class", "hdd") => self.class = Some(DiskClass::Hdd),
            ("encrypt", _) => self.options.encrypt = value.parse().ok()?,
            ("type", _) if is_valid_name(value) => self.options.volume_type = Some(value.into()),
            ("pin", _) if LEVELS.contains(&value) => self.pin = Some(value.into()),
            (MODE, "device" | VHOST_USER | ISCSI) => _ = self.options.labels.insert(label(MODE), value.into()),
            _ => return None,
        }
        Some(())
    }
}

/// The key of a label that the driver sets.
pub fn label(name: &str) -> String {
    format!("csi.{name}")
}

/// The parameters that an administrator has chosen.
pub fn of_class(given: &Map) -> impl Iterator<Item = (&String, &String)> {
    given.iter().filter(|(key, _)| !key.starts_with(KUBERNETES))
}

pub fn check_for_snapshot(given: &Map) -> Result<()> {
    let Some((key, _)) = of_class(given).next() else { return Ok(()) };
    Err(Status::invalid_argument(format!("snapshots have no parameters: remove {:?}", shown_name(key))))
}
