//! Sizes, and where a byte of a volume lives.

use jiff::civil::date;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use utoipa::ToSchema;

/// Unit of checksum and versioning, bytes.
pub const BLOCK_SIZE: usize = 4096;
/// Unit of placement and repair, bytes.
pub const CHUNK_SIZE: u64 = 64 << 20;
/// Blocks in a chunk.
pub const BLOCKS_PER_CHUNK: u32 = (CHUNK_SIZE / BLOCK_SIZE as u64) as u32;
/// The largest volume, bytes: 1,048,576 chunks. Its gateway remembers 1.7 KiB of each that was written to.
pub const MAX_VOLUME_SIZE: u64 = 64 << 40;
/// The largest volume that may exist, bytes: Levee 0.1.0 had this limit.
pub const MAX_EXISTING_VOLUME_SIZE: u64 = 1 << 50;
/// Chunks of such a volume.
pub const MAX_CHUNKS: u32 = (MAX_EXISTING_VOLUME_SIZE / CHUNK_SIZE) as u32;

/// How a volume's addresses are spread over its chunks. Recorded when the volume is created.
///
/// Addresses are striped: `stripe_unit` bytes to each of `group_chunks` chunks in turn, so that one
/// sequential stream uses several replica sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Geometry {
    /// Bytes, a power of two, between a block and a chunk.
    pub stripe_unit: u32,
    /// Chunks in a group.
    pub group_chunks: u16,
}

impl Default for Geometry {
    fn default() -> Self {
        Geometry { stripe_unit: 1 << 20, group_chunks: 4 }
    }
}

/// A contiguous piece of one chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Extent {
    /// Which chunk of the volume.
    pub chunk_index: u32,
    /// Bytes from the chunk's start.
    pub offset: u32,
    /// Bytes; never crosses a stripe unit.
    pub len: u32,
}

impl Geometry {
    /// Whether the numbers describe a usable layout. Anything read from outside is checked with this.
    pub fn is_valid(&self) -> bool {
        let unit = u64::from(self.stripe_unit);
        unit.is_power_of_two()
            && (BLOCK_SIZE as u64..=CHUNK_SIZE).contains(&unit)
            && (1..=256).contains(&self.group_chunks)
    }

    /// Bytes of address space in one group.
    pub fn group_size(&self) -> u64 {
        CHUNK_SIZE * u64::from(self.group_chunks)
    }

    /// Number of chunks of a volume of `size` bytes: whole groups.
    pub fn chunk_count(&self, size: u64) -> u32 {
        (size.div_ceil(self.group_size()) * u64::from(self.group_chunks)) as u32
    }

    /// The chunk indexes of the group that `chunk_index` belongs to.
    pub fn group_of(&self, chunk_index: u32) -> std::ops::Range<u32> {
        let n = u32::from(self.group_chunks);
        let first = chunk_index / n * n;
        first..first + n
    }

    /// The extent that starts at volume offset `pos`, at most `len` bytes long (bytes).
    #[inline]
    pub fn locate(&self, pos: u64, len: u64) -> Extent {
        let unit = u64::from(self.stripe_unit);
        let chunks = u64::from(self.group_chunks);
        let (group, within) = (pos / self.group_size(), pos % self.group_size());
        let (stripe, in_unit) = (within / unit, within % unit);
        Extent {
            chunk_index: (group * chunks + stripe % chunks) as u32,
            offset: (stripe / chunks * unit + in_unit) as u32,
            len: len.min(unit - in_unit) as u32,
        }
    }

    /// Where in the volume a byte of a chunk is: the inverse of [`Geometry::locate`].
    pub fn address(&self, chunk_index: u32, offset: u32) -> u64 {
        let (unit, chunks) = (u64::from(self.stripe_unit), u64::from(self.group_chunks));
        let (group, chunk) = (u64::from(chunk_index) / chunks, u64::from(chunk_index) % chunks);
        let (stripe, in_unit) = (u64::from(offset) / unit, u64::from(offset) % unit);
        group * self.group_size() + (stripe * chunks + chunk) * unit + in_unit
    }

    /// Splits a range of the volume (bytes) into extents, in address order.
    pub fn extents(self, mut pos: u64, len: u64) -> impl Iterator<Item = Extent> {
        let end = pos + len;
        std::iter::from_fn(move || {
            (pos < end).then(|| {
                let e = self.locate(pos, end - pos);
                pos += u64::from(e.len);
                e
            })
        })
    }
}

/// `1 copy`, `2 copies`.
pub fn counted(count: u64, one: &str, many: &str) -> String {
    if count == 1 { format!("1 {one}") } else { format!("{count} {many}") }
}

/// Parses a size such as `4096`, `512M`, `10Gi`, `1.5TiB` (powers of 1024) into bytes.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let refuse = || format!("'{text}' is not a size: use a number with K, M, G or T, such as 10G or 1.5T");
    let t = text.trim();
    let split = t.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(t.len());
    let (number, unit) = (&t[..split], t[split..].trim().to_ascii_lowercase());
    let shift = match ["ib", "i", "b"].iter().find_map(|end| unit.strip_suffix(end)).unwrap_or(&unit) {
        "" if ["", "b"].contains(&&*unit) => 0,
        "k" => 10,
        "m" => 20,
        "g" => 30,
        "t" => 40,
        "p" => 50,
        _ => return Err(refuse()),
    };
    let whole: u64 = number.split('.').next().and_then(|n| n.parse().ok()).ok_or_else(refuse)?;
    let part = match number.split_once('.') {
        None => 0,
        Some((_, digits)) if shift > 0 && (1..=6).contains(&digits.len()) => {
            let part: u128 = digits.parse().map_err(|_| refuse())?;
            ((part << shift) / 10u128.pow(digits.len() as u32)) as u64
        }
        Some(_) => return Err(refuse()),
    };
    let size = whole.checked_mul(1 << shift).and_then(|size| size.checked_add(part));
    size.ok_or_else(|| format!("'{text}' is too large"))
}

/// Shows bytes in the largest power of 1024 that divides nicely: `4 GiB`, `1.5 MiB`, `512 B`.
pub fn show_size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit < UNITS.len() - 1 {
        value /= 1024.0;
        unit += 1;
    }
    if value.fract() == 0.0 { format!("{value:.0} {}", UNITS[unit]) } else { format!("{value:.1} {}", UNITS[unit]) }
}

/// Shows seconds in the unit that fits: `90 s`, `5 min`, `3 h`.
pub fn show_time(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds.div_ceil(60)),
        _ => format!("{} h", seconds.div_ceil(3600)),
    }
}

/// Parses bytes per second: a size, optionally followed by `/s`.
pub fn parse_rate(text: &str) -> Result<u64, String> {
    if text.trim().ends_with("b/s") {
        return Err(format!("'{text}' may mean bits per second: give bytes, such as 100M or 100MB/s"));
    }
    parse_size(text.trim().strip_suffix("/s").unwrap_or(text))
}

/// Parses a duration such as `500ms`, `30min`, `1h30m`, `1.5d` or `2 weeks`. A bare number means seconds.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let total = match text.trim() {
        bare if bare.bytes().all(|byte| byte.is_ascii_digit()) => to_milliseconds(bare, "s"),
        terms => sum_of_terms(terms),
    };
    total.map(Duration::from_millis).ok_or_else(|| {
        format!("'{text}' is not a duration: use numbers with ms, s, m, h, d or w, such as 30s or 1h30m")
    })
}

fn sum_of_terms(mut text: &str) -> Option<u64> {
    let mut total = 0u64;
    while !text.is_empty() {
        let (number, rest) = split_while(text, |c| c.is_ascii_digit() || c == '.');
        let (unit, rest) = split_while(rest.trim_start(), |c| c.is_ascii_alphabetic());
        (total, text) = (total.checked_add(to_milliseconds(number, unit)?)?, rest.trim_start());
    }
    Some(total)
}

fn split_while(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

/// `M` is refused, because it means months to some programs and minutes to others.
fn to_milliseconds(number: &str, unit: &str) -> Option<u64> {
    let factor: u64 = match unit.to_ascii_lowercase().as_str() {
        _ if unit == "M" => return None,
        "ms" | "msec" => 1,
        "s" | "sec" | "secs" | "second" | "seconds" => 1000,
        "m" | "min" | "mins" | "minute" | "minutes" => 60_000,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 86_400_000,
        "w" | "week" | "weeks" => 604_800_000,
        _ => return None,
    };
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    let scale = 10u64.checked_pow(decimals.len().try_into().ok()?)?;
    let fraction = decimals.parse::<u64>().ok()?.checked_mul(factor).filter(|part| part.is_multiple_of(scale))? / scale;
    whole.parse::<u64>().ok()?.checked_mul(factor)?.checked_add(fraction)
}

/// A duration of whole seconds, at least one.
pub fn parse_seconds(text: &str) -> Result<u64, String> {
    let time = parse_duration(text)?;
    if time.is_zero() || time.subsec_millis() != 0 {
        return Err("use whole seconds, at least 1s".into());
    }
    Ok(time.as_secs())
}

/// Milliseconds since 1970 for a person: `2026-11-22 05:10:22 UTC`.
pub fn utc(ms: u64) -> String {
    format_utc(ms, "-%m-%d %H:%M:%S UTC")
}

/// The calendar repeats every 400 years. Stored times are any `u64`, whereas jiff's end with the year 9999.
pub(crate) const CALENDAR_CYCLE_MS: u64 = 146_097 * 86_400_000;

/// The year, followed by `rest` in the format of `strftime`.
pub(crate) fn format_utc(ms: u64, rest: &str) -> String {
    let time = date(1970, 1, 1).at(0, 0, 0, 0) + Duration::from_millis(ms % CALENDAR_CYCLE_MS);
    format!("{}{}", time.year() as u64 + ms / CALENDAR_CYCLE_MS * 400, time.strftime(rest))
}

/// Shows percents as a multiple: 250 as `2.50`.
pub fn show_ratio(percent: u128) -> String {
    format!("{}.{:02}", percent / 100, percent % 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_the_calendar() {
        for (seconds, text) in [
            (0, "1970-01-01 00:00:00 UTC"),
            (951_782_399, "2000-02-28 23:59:59 UTC"),
            (951_782_400, "2000-02-29 00:00:00 UTC"),
            (1_709_164_800, "2024-02-29 00:00:00 UTC"),
            (1_735_689_599, "2024-12-31 23:59:59 UTC"),
            (4_107_542_400, "2100-03-01 00:00:00 UTC"),
        ] {
            assert_eq!(utc(seconds * 1000), text);
        }
    }

    #[test]
    fn every_byte_of_a_group_has_one_place() {
        let g = Geometry::default();
        let mut seen = std::collections::BTreeSet::new();
        let unit = u64::from(g.stripe_unit);
        for stripe in 0..g.group_size() / unit {
            let e = g.locate(stripe * unit, unit);
            assert_eq!(u64::from(e.len), unit);
            assert!(u64::from(e.offset) + unit <= CHUNK_SIZE);
            assert_eq!(g.address(e.chunk_index, e.offset + 512), stripe * unit + 512);
            assert!(seen.insert((e.chunk_index, e.offset)));
        }
        assert_eq!(seen.len() as u64, g.group_size() / unit);
        assert_eq!(g.locate(g.group_size(), 1).chunk_index, 4);
    }

    #[test]
    fn extents_cover_a_range_in_order() {
        let g = Geometry::default();
        let pieces: Vec<_> = g.extents((1 << 20) - 4096, 8192).collect();
        assert_eq!(
            pieces,
            [
                Extent { chunk_index: 0, offset: (1 << 20) - 4096, len: 4096 },
                Extent { chunk_index: 1, offset: 0, len: 4096 }
            ]
        );
    }

    #[test]
    fn durations_are_sums_of_terms() {
        for (text, seconds) in [("30", 30), ("30min", 1800), ("1h30m", 5400), (" 1.5 h ", 5400), ("1w 1d", 691_200)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        assert_eq!(parse_duration("0.25s"), Ok(Duration::from_millis(250)));
        for bad in ["", "h", "1h30", "1.5", "1M", "1mo", "1,5h", ".5h", "1.h", "1.2.3h", "0.5ms", "-1s", "1h-", "1é"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
        assert!(parse_duration(&format!("{0}ms{0}ms", u64::MAX)).is_err());
    }

    #[test]
    fn sizes_parse_and_show() {
        assert_eq!(["500M", "500 MB/s"].map(parse_rate), [Ok(500 << 20), Ok(500 << 20)]);
        assert_eq!(parse_size("10G"), Ok(10 << 30));
        assert_eq!(parse_size("512 MiB"), Ok(512 << 20));
        assert_eq!(parse_size("4096"), Ok(4096));
        assert_eq!(parse_size("10Gi"), Ok(10 << 30));
        assert_eq!(parse_size("1.5G"), Ok(3 << 29));
        assert_eq!(parse_size("0.25 KiB"), Ok(256));
        for bad in ["", "G", "-1", "1.5", ".5G", "1.G", "1.2.3G", "10X", "10i", "10iB", "99999999999999T"] {
            assert!(parse_size(bad).is_err(), "{bad}");
        }
        assert_eq!(show_size(4 << 30), "4 GiB");
        assert_eq!(show_size(1536), "1.5 KiB");
    }
}
