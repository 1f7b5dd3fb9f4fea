//! Keys that encrypt other keys, with AES-256-GCM and a random nonce.
//!
//! A wrapped key is bound to its owner. So a wrong wrapping key, a damaged record and the record of another owner are
//! all refused, which matters because XTS itself would decrypt with any key.

use crate::token::{random, sha256};
use levee_proto::VolumeId;
use levee_proto::api::{DataKey, Secret};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

const KEY_LEN: usize = 32;
const FINGERPRINT_DIGITS: usize = 16;

pub fn new_data_key() -> DataKey {
    DataKey { data: random(), tweak: random() }
}

/// The key of a project, or the master key in a file.
#[derive(Clone)]
pub struct WrappingKey([u8; KEY_LEN]);

impl WrappingKey {
    pub fn generate() -> WrappingKey {
        WrappingKey(random())
    }

    /// None unless the text is 64 hexadecimal digits.
    pub fn parse(text: &str) -> Option<WrappingKey> {
        hex::decode(text.trim()).ok()?.try_into().ok().map(WrappingKey)
    }

    pub fn text(&self) -> Secret {
        Secret(hex::encode(self.0))
    }

    /// Identifies the key without revealing it.
    pub fn fingerprint(&self) -> String {
        sha256(&[b"levee key fingerprint", &self.0[..]].concat())[..FINGERPRINT_DIGITS].into()
    }

    /// Returns the nonce, the ciphertext and the tag, in hexadecimal.
    pub fn wrap_for(&self, owner: &str, secret: &[u8]) -> String {
        let (nonce, mut sealed) = (random(), secret.to_vec());
        let unique = Nonce::assume_unique_for_key(nonce);
        self.cipher().seal_in_place_append_tag(unique, Aad::from(owner), &mut sealed).expect("a key is short enough");
        hex::encode(nonce) + &hex::encode(sealed)
    }

    /// None unless this key has wrapped it for this owner.
    pub fn unwrap_for(&self, owner: &str, wrapped: &str) -> Option<Vec<u8>> {
        let mut bytes = hex::decode(wrapped).ok()?;
        let (nonce, sealed) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        Some(self.cipher().open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(owner), sealed).ok()?.to_vec())
    }

    pub fn wrap_data_key(&self, volume: VolumeId, key: &DataKey) -> String {
        self.wrap_for(&volume.to_string(), &[key.data, key.tweak].concat())
    }

    pub fn unwrap_data_key(&self, volume: VolumeId, wrapped: &str) -> Option<DataKey> {
        let bytes = self.unwrap_for(&volume.to_string(), wrapped)?;
        let (data, tweak) = bytes.split_first_chunk()?;
        Some(DataKey { data: *data, tweak: tweak.try_into().ok()? })
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.0).expect("the key has 256 bits"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_key_is_unwrapped_only_whole_by_its_key_and_for_its_volume() {
        let (key, data, volume) = (WrappingKey::generate(), new_data_key(), VolumeId(7));
        let wrapped = key.wrap_data_key(volume, &data);
        assert_eq!(WrappingKey::parse(&key.text().0).unwrap().unwrap_data_key(volume, &wrapped), Some(data));
        assert_eq!(key.unwrap_data_key(VolumeId(8), &wrapped), None);
        assert_eq!(WrappingKey::generate().unwrap_data_key(volume, &wrapped), None);
        assert!((0..wrapped.len()).all(|len| key.unwrap_data_key(volume, &wrapped[..len]).is_none()));
    }
}
