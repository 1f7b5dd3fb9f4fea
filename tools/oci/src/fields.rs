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

/// The name, after its prefix if the header has one. Go before 1.8 wrote one into GNU headers, where times belong.
pub fn path_in(header: &[u8; BLOCK]) -> Vec<u8> {
    let text = |field: &[u8]| field.split(|byte| *byte == 0).next().unwrap_or_default().to_vec();
    let is_time = |field: &[u8]| field[0] == 0 || numeric(field).is_some();
    let prefix = match (&header[257..263], &header[508..]) {
        (b"ustar\0", b"tar\0") => text(&header[345..476]),
        (b"ustar\0", _) => text(&header[345..500]),
        (b"ustar ", _) if !is_time(&header[345..357]) || !is_time(&header[357..369]) => text(&header[345..500]),
        _ => Vec::new(),
    };
    if prefix.is_empty() { text(&header[..100]) } else { [prefix, text(&header[..100])].join(&b'/') }
}
