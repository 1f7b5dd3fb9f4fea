//! Points in time: milliseconds since 1970 in programs, `2026-12-24T03:00:00.000Z` in JSON.
//!
//! For `#[serde(with = "rfc3339")]`. Requests only echo times, so only the form that is written here is read, and the
//! plain numbers of older Raft snapshots. Every `u64` survives the round trip, since stored state contains these types.

use crate::units::utc;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(into = "String", try_from = "Written")]
struct Time(u64);

#[derive(Deserialize)]
#[serde(untagged)]
enum Written {
    Text(String),
    Milliseconds(u64),
}

impl From<Time> for String {
    fn from(Time(ms): Time) -> String {
        format!("{}.{:03}Z", utc(ms).trim_end_matches(" UTC").replace(' ', "T"), ms % 1000)
    }
}

impl TryFrom<Written> for Time {
    type Error = &'static str;

    fn try_from(written: Written) -> Result<Time, Self::Error> {
        match written {
            Written::Text(text) => parse(&text).ok_or("expected a time such as 2026-12-24T03:00:00.000Z"),
            Written::Milliseconds(ms) => Ok(Time(ms)),
        }
    }
}

fn parse(text: &str) -> Option<Time> {
    let mut numbers = text.split(['-', 'T', ':', '.', 'Z']).map(|part| part.parse::<u32>().ok().map(i128::from));
    let mut next = || numbers.next().flatten();
    let (year, month, day) = (next()?, next()?, next()?);
    // As in `utc`, years begin in March.
    let (year, month) = (year - i128::from(month <= 2), (month + 9) % 12);
    let days = 365 * year + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 1 - 719_468;
    let ms = (((days * 24 + next()?) * 60 + next()?) * 60 + next()?) * 1000 + next()?;
    // Formatting it again rejects dates that do not exist, and all other forms.
    u64::try_from(ms).ok().map(Time).filter(|time| String::from(*time) == text)
}

pub(super) fn parse_ms(text: &str) -> Option<u64> {
    parse(text).map(|Time(ms)| ms)
}

pub fn serialize<S: Serializer>(ms: &u64, to: S) -> Result<S::Ok, S::Error> {
    Time(*ms).serialize(to)
}

pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    Ok(Time::deserialize(from)?.0)
}

/// The same for a time that may be absent.
pub mod option {
    use super::*;

    pub fn serialize<S: Serializer>(ms: &Option<u64>, to: S) -> Result<S::Ok, S::Error> {
        ms.map(Time).serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
        Ok(Option::<Time>::deserialize(from)?.map(|time| time.0))
    }
}

/// The same for a list of times.
pub mod list {
    use super::*;

    pub fn serialize<S: Serializer>(times: &[u64], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(times.iter().copied().map(Time))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u64>, D::Error> {
        Ok(Vec::<Time>::deserialize(from)?.into_iter().map(|time| time.0).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn times_survive_the_round_trip() {
        assert_eq!(json!(Time(1_709_164_800_007)), "2024-02-29T00:00:00.007Z");
        for ms in (0..50_000).map(|day| day * 86_399_999).chain([u64::MAX]) {
            assert_eq!(deserialize(json!(Time(ms))).unwrap(), ms);
            assert_eq!(deserialize(json!(ms)).unwrap(), ms);
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for bad in ["", "2023-02-29T00:00:00.000Z", "1969-12-31T23:59:59.000Z", "2024-01-01T00:00:00.000-01:00"] {
            assert!(deserialize(json!(bad)).is_err(), "{bad}");
        }
    }
}
