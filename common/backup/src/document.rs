//! JSON files with a version and a checksum.
//!
//! The last field of the object is `sha256`, the hash of all bytes before its comma. Later versions either keep that
//! rule or omit the field, so a wrong checksum proves damage even if the version reads as a newer one.

use crate::hash::Hash;
use anyhow::Result;
use levee_format::Error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const FIELD: &[u8] = b",\"sha256\":\"";
/// Bytes from the field's comma to the end of the file.
const TRAILER: usize = FIELD.len() + 64 + 2;

/// The versions of one kind of file.
#[derive(Clone, Copy)]
pub struct Versions {
    pub newest: u32,
    /// From this one on, the checksum is required.
    pub checked_from: u32,
}

pub fn encode(value: &impl Serialize, version: u32) -> Result<Vec<u8>> {
    let mut bytes = serde_json::to_vec(&levee_format::versioned(value, version))?;
    bytes.pop();
    let trailer = trailer(&bytes);
    bytes.extend(trailer);
    Ok(bytes)
}

fn trailer(body: &[u8]) -> Vec<u8> {
    [FIELD, Hash::of(body).to_string().as_bytes(), b"\"}"].concat()
}

/// `None` if the file has no checksum.
fn is_intact(bytes: &[u8]) -> Option<bool> {
    let (body, end) = bytes.split_at(bytes.len().checked_sub(TRAILER)?);
    end.starts_with(FIELD).then(|| end == trailer(body))
}

pub fn has_checksum(bytes: &[u8]) -> bool {
    is_intact(bytes).is_some()
}

pub fn decode<T: DeserializeOwned>(name: &str, bytes: &[u8], versions: Versions) -> Result<T, Error> {
    #[derive(Deserialize)]
    struct Header {
        format: Option<u32>,
    }
    match is_intact(bytes) {
        Some(true) => {}
        Some(false) if mutant!("checksums of files are ignored") => {}
        Some(false) => return Err(Error::damaged(name, "its checksum is wrong")),
        None => {
            let header: Header = levee_format::from_json(name, bytes, versions.newest)?;
            if header.format.unwrap_or(1) >= versions.checked_from {
                return Err(Error::damaged(name, "its checksum is missing"));
            }
        }
    }
    levee_format::from_json(name, bytes, versions.newest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn every_flipped_bit_and_every_truncation_is_damage() {
        let versions = Versions { newest: 2, checked_from: 2 };
        let bytes = encode(&BTreeMap::from([("size", 7)]), 2).unwrap();
        let read = |bytes: &[u8]| decode::<serde_json::Value>("a.json", bytes, versions);
        assert_eq!(read(&bytes).unwrap()["size"], 7);
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(!read(&flipped).unwrap_err().is_newer(), "bit {bit}");
            assert!(read(&bytes[..bit / 8]).is_err());
        }
        assert_eq!(read(br#"{"size":7}"#).unwrap()["size"], 7);
        assert!(read(&encode(&BTreeMap::from([("size", 7)]), 3).unwrap()).unwrap_err().is_newer());
    }
}
