//! The mutable parameters of a volume, which Kubernetes takes from a VolumeAttributesClass.
//!
//! A key that is absent leaves its setting alone. The API shows only the limits in effect, so labels remember which of
//! them were set here.

use crate::parameters::{Map, label};
use levee_proto::api::{
    ClassChoice, IoPolicy, IoRates, MAX_COPIES, MEASURES, StorageSettings, is_valid_name, shown_name,
};
use levee_proto::units::parse_rate;
use std::collections::BTreeMap;
use tonic::{Result, Status};

/// In the order of [`IoRates::each`].
const LIMITS: [&str; MEASURES] = ["iops", "readIops", "writeIops", "bandwidth", "readBandwidth", "writeBandwidth"];

#[derive(Default)]
pub struct Attributes {
    pub volume_type: Option<String>,
    pub storage: StorageSettings,
    /// By their labels. `None` removes a limit.
    limits: BTreeMap<String, Option<u64>>,
}

impl Attributes {
    pub fn parse(given: &Map) -> Result<Attributes> {
        let mut parsed = Attributes::default();
        for (key, value) in given {
            parsed.set(key, value).ok_or_else(|| {
                let (given, limits) = (shown_name(&format!("{key}: {value}")), LIMITS.join(", "));
                let valid = format!(
                    "type, class (ssd, hdd, any), copies (1 to 5), and the limits {limits} (such as 5000, 200Mi or \
                     none)"
                );
                Status::invalid_argument(format!("the attribute {given:?} is not valid: there are {valid}"))
            })?;
        }
        Ok(parsed)
    }

    fn set(&mut self, key: &str, value: &str) -> Option<()> {
        let limit = match (key, value) {
            ("type", _) => return is_valid_name(value).then(|| self.volume_type = Some(value.into())),
            ("class", _) => return ClassChoice::parse(value).map(|class| self.storage.class = Some(class)),
            ("copies", _) => {
                let copies = value.parse().ok().filter(|copies| (1..=MAX_COPIES).contains(copies));
                return copies.map(|copies| self.storage.copies = Some(copies));
            }
            _ if !LIMITS.contains(&key) => return None,
            (_, "none") => None,
            _ if key.ends_with("andwidth") => Some(parse_rate(value).ok()?),
            _ => Some(value.parse().ok()?),
        };
        (limit != Some(0)).then(|| _ = self.limits.insert(label(key), limit))
    }

    /// The volume's own limits afterwards, if any are to change.
    pub fn policy(&self, labels: &Map) -> Option<IoPolicy> {
        let limit = |at: usize| {
            let key = label(LIMITS[at]);
            self.limits.get(&key).copied().unwrap_or_else(|| labels.get(&key)?.parse().ok())
        };
        (!self.limits.is_empty()).then(|| IoPolicy { limits: IoRates::from_fn(limit), ..IoPolicy::default() })
    }

    pub fn labels(&self) -> BTreeMap<String, Option<String>> {
        self.limits.iter().map(|(key, limit)| (key.clone(), limit.map(|limit| limit.to_string()))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Map {
        pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
    }

    #[test]
    fn absent_limits_stay_and_none_removes_one() {
        let before = map(&[("csi.iops", "100"), ("csi.readIops", "50"), ("csi.writeIops", "20")]);
        let given = map(&[("readIops", "none"), ("writeIops", "30"), ("bandwidth", "2Mi"), ("writeBandwidth", "1M/s")]);
        let expected = IoRates {
            iops: Some(100),
            write_iops: Some(30),
            bandwidth: Some(2 << 20),
            write_bandwidth: Some(1 << 20),
            ..IoRates::default()
        };
        assert_eq!(Attributes::parse(&given).unwrap().policy(&before).unwrap().limits, expected);
        assert!(Attributes::parse(&map(&[("type", "gold")])).unwrap().policy(&before).is_none());
        for wrong in [("iops", "0"), ("iops", "5k"), ("bandwidth", "fast"), ("type", "a b"), ("minCopies", "2")] {
            assert!(Attributes::parse(&map(&[wrong])).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn class_and_copies_are_attributes() {
        let parsed = Attributes::parse(&map(&[("class", "any"), ("copies", "2")])).unwrap();
        assert_eq!(parsed.storage, StorageSettings { class: Some(ClassChoice::Any), copies: Some(2) });
        for wrong in [("class", "tape"), ("copies", "0"), ("copies", "6")] {
            assert!(Attributes::parse(&map(&[wrong])).is_err(), "{wrong:?}");
        }
    }
}
