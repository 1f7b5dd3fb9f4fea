//! What a guest identifies its disk by.

use super::uuids::volume_uuid;
use crate::ids::VolumeId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

/// Bytes of a serial number; virtio-blk has room for no more.
pub const MAX_SERIAL: usize = 20;
/// NAA type 6, then a locally administered company id, which no vendor has.
const WWID_PREFIX: &str = "64e4556";

/// The identifiers of a volume's disk. They follow it to a second site, and into a restore in its place.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
pub struct DiskIdentity {
    /// 1 to 20 letters, digits, dots, dashes and underscores.
    pub serial: String,
    /// The NAA designator in lowercase hexadecimal: 32 digits for type 6, or 16 for the types 2, 3 and 5.
    pub wwid: String,
    /// Volumes of releases up to 0.3.0 have this serial number over iSCSI, and a T10 designator with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scsi_serial: Option<String>,
}

impl DiskIdentity {
    pub fn new(cluster: Uuid, volume: VolumeId) -> DiskIdentity {
        let (high, low) = volume_uuid(cluster, volume).as_u64_pair();
        // The shifts leave out the UUID's constant version and variant.
        let wwid = format!("{WWID_PREFIX}{:011x}{:014x}", high >> 20, low << 8 >> 8);
        DiskIdentity { serial: format!("levee-{:014x}", low << 8 >> 8), wwid, scsi_serial: None }
    }

    /// As releases up to 0.3.0 derive it.
    pub fn legacy(cluster: Uuid, volume: VolumeId) -> DiskIdentity {
        DiskIdentity::of_unit(unit_number(cluster, volume))
    }

    /// The same from the number in a target's name.
    pub fn of_unit(number: u128) -> DiskIdentity {
        let wwid = 3 << 60 | ((number >> 68) as u64 ^ number as u64) & (u64::MAX >> 4);
        let (serial, scsi_serial) = (legacy_serial(VolumeId(number as u64)), Some(format!("{number:032x}")));
        DiskIdentity { serial, wwid: format!("{wwid:016x}"), scsi_serial }
    }

    pub fn check(&self) -> Result<(), String> {
        let is_hex = |text: &str| text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        let is_plain = self.serial.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
        if !is_plain || !(1..=MAX_SERIAL).contains(&self.serial.len()) {
            return Err(format!("a serial number has 1 to {MAX_SERIAL} letters, digits, dots, dashes and underscores"));
        }
        let has_type =
            matches!((self.wwid.bytes().next(), self.wwid.len()), (Some(b'6'), 32) | (Some(b'2' | b'3' | b'5'), 16));
        if !has_type || !is_hex(&self.wwid) {
            return Err("a WWID has 32 hexadecimal digits and begins with 6, or 16 and begins with 2, 3 or 5".into());
        }
        match &self.scsi_serial {
            Some(serial) if serial.len() != 32 || !is_hex(serial) => {
                Err("scsi_serial has 32 hexadecimal digits".into())
            }
            _ => Ok(()),
        }
    }
}

/// The number in the name of a volume's iSCSI target.
pub(super) fn unit_number(cluster: Uuid, volume: VolumeId) -> u128 {
    u128::from(cluster.as_u64_pair().0) << 64 | u128::from(volume.0)
}

/// The virtio-blk serial number of a volume of a release up to 0.3.0.
pub fn legacy_serial(volume: VolumeId) -> String {
    format!("levee-{volume}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Guests find their disks by these values.
    #[test]
    fn derived_identities_are_valid_and_never_change() {
        let cluster = Uuid::from_u128(0x0123_4567_89ab_cdef << 64);
        let (old, new) = (DiskIdentity::legacy(cluster, VolumeId(7)), DiskIdentity::new(cluster, VolumeId(7)));
        assert_eq!((old.check(), new.check()), (Ok(()), Ok(())));
        assert_eq!((&old.serial[..], &old.wwid[..]), ("levee-7", "30123456789abcd9"));
        assert_eq!(old.scsi_serial.as_deref(), Some("0123456789abcdef0000000000000007"));
        assert_eq!((&new.serial[..], &new.wwid[..]), ("levee-df31b5c4dc44cf", "64e45560e1ef9cb86fdf31b5c4dc44cf"));
        assert_ne!(new.serial, DiskIdentity::new(Uuid::from_u128(1), VolumeId(7)).serial);
    }

    #[test]
    fn wrong_identifiers_are_refused() {
        let good = DiskIdentity::new(Uuid::nil(), VolumeId(1));
        for serial in ["", "a b", "ä", "123456789012345678901"] {
            assert!(DiskIdentity { serial: serial.into(), ..good.clone() }.check().is_err(), "{serial}");
        }
        for wwid in ["", "6000000000000001", "500000000000000G", &good.wwid[1..]] {
            assert!(DiskIdentity { wwid: wwid.into(), ..good.clone() }.check().is_err(), "{wwid}");
        }
    }
}
