//! The fields of tar headers, and the PAX records that override them.

use std::collections::BTreeMap;

/// Bytes of a header. Content is padded to a multiple of it.
pub const BLOCK: usize = 512;

pub type Records = BTreeMap<String, Vec<u8>>;

/// An empty record leaves the header's field in force.
pub fn record<'a>(records: &'a Records, key: &str) -> Option<&'a [u8]> {
    records.get(key).map(Vec::as_slice).filter(|value| !value.is_empty())
}

/// Octal digits, where none mean 0, or a two's complement after a set first bit.
pub fn numeric(field: &[u8]) -> Option<i64> {
    if let [first @ 0x80..=0xff, rest @ ..] = field {
        let high = i64::from((first << 1).cast_signed() >> 1);
        return rest.iter().try_fold(high, |value, byte| value.checked_mul(256)?.checked_add((*byte).into()));
    }
    let text = str::from_utf8(field).ok()?.trim_matches([' ', '\0']).split('\0').next()?;
    if text.is_empty() { Some(0) } else { u64::from_str_radix(text, 8).ok()?.try_into().ok() }
}
