//! Points in time: milliseconds since 1970 in programs, `2026-12-24T03:00:00.000Z` in JSON.
//!
//! For `#[serde(with = "rfc3339")]`. Requests only echo times, so only the form that is written here is read, and the
//! plain numbers of older Raft snapshots. Every `u64` survives the round trip, since stored state contains these types.

use crate::units::{CALENDAR_CYCLE_MS, format_utc};
use jiff::Timestamp;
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
        format_utc(ms, "-%m-%dT%H:%M:%S%.3fZ")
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
    let (year, rest) = text.split_once('-')?;
    let years = year.parse::<u64>().ok()?.checked_sub(1970)?;
    let time: Timestamp = format!("{}-{rest}", 1970 + years % 400).parse().ok()?;
    let ms = (years / 400).checked_mul(CALENDAR_CYCLE_MS)?.checked_add_signed(time.as_millisecond())?;
    // Formatting it again rejects all other forms.
    Some(Time(ms)).filter(|time| String::from(*time) == text)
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
        assert_eq!(json!(Time(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(json!(Time(u64::MAX)), "584556019-04-03T14:25:51.615Z");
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
