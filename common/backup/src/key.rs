//! The key of an encrypted repository, and what it does.
//!
//! Everything that tells of a disk is encrypted with AES-256-GCM and a random nonce: objects, and the descriptions of
//! backups. Where a file lies is authenticated with it, so that none can stand for another. Objects are named by a
//! keyed hash: nobody else can find out whether the repository has some content.

use crate::hash::Hash;
use anyhow::{Context, Result, bail, ensure};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// What encryption adds to a file, bytes.
pub const OVERHEAD: usize = NONCE_LEN + 16;
/// Version 1 of a key file is 64 hexadecimal digits. A later version is a JSON object with the field `format`.
const FORMAT: u32 = 1;

pub struct Key {
    cipher: Cipher,
    names: hmac::Key,
    objects: hmac::Key,
    /// Tells whether a repository has this key.
    pub check: String,
}

impl Key {
    /// Each purpose has a key of its own.
    pub(crate) fn new(master: Hash) -> Result<Key> {
        let master = hmac::Key::new(hmac::HMAC_SHA256, master.bytes());
        let derived = |purpose: &str| hmac::sign(&master, purpose.as_bytes());
        Ok(Key {
            cipher: Cipher::new(derived("encryption"))?,
            objects: hmac::Key::new(hmac::HMAC_SHA256, derived("objects").as_ref()),
            names: hmac::Key::new(hmac::HMAC_SHA256, derived("names").as_ref()),
            check: Hash::from_tag(derived("check").as_ref())?.to_string(),
        })
    }

    pub fn read(path: &Path) -> Result<Key> {
        let name = path.display();
        let text = levee_file::read_text(path).with_context(|| format!("cannot read the key {name}"))?;
        levee_format::check_json(&name, text.as_bytes(), FORMAT)?;
        match Hash::try_from(text.trim().to_string()) {
            Ok(master) => Key::new(master),
            Err(_) => bail!("{name} is not a key: a key has 64 hexadecimal digits"),
        }
    }

    /// Writes a new random key to a file that is not there yet.
    pub fn create(path: &Path) -> Result<Key> {
        let mut bytes = [0; 32];
        ensure!(SystemRandom::new().fill(&mut bytes).is_ok(), "the system gives no random numbers");
        let master = Hash::from_tag(&bytes)?;
        let name = path.display();
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let mut file = file.with_context(|| format!("cannot create the key {name}"))?;
        let written = writeln!(file, "{master}").and_then(|()| file.sync_all());
        written.with_context(|| format!("cannot write the key {name}"))?;
        Key::new(master)
    }

    pub fn name(&self, content: &[u8]) -> Result<Hash> {
        Hash::from_tag(hmac::sign(&self.names, content).as_ref())
    }

    /// Encrypts what will lie at `path`.
    pub fn seal(&self, path: &str, bytes: Vec<u8>) -> Result<Vec<u8>> {
        self.cipher.seal(path, bytes)
    }

    /// Decrypts what lies at `path`; none: it is not what was written there.
    pub fn open(&self, path: &str, bytes: Vec<u8>) -> Option<Vec<u8>> {
        self.cipher.open(path, bytes)
    }

    /// Each data object has its own key: one key with random nonces is safe for only 2^32 frames, or 256 TiB.
    pub(crate) fn for_object(&self, name: Hash) -> Result<Cipher> {
        Cipher::new(hmac::sign(&self.objects, name.bytes()))
    }
}

/// With a key, only who has it knows the name of some content.
pub fn name(key: Option<&Key>, content: &[u8]) -> Result<Hash> {
    key.map_or_else(|| Ok(Hash::of(content)), |key| key.name(content))
}

pub struct Cipher(LessSafeKey);

impl Cipher {
    fn new(key: hmac::Tag) -> Result<Cipher> {
        let key = UnboundKey::new(&AES_256_GCM, key.as_ref());
        Ok(Cipher(LessSafeKey::new(key.ok().context("the key cannot be used")?)))
    }

    pub fn seal(&self, path: &str, mut bytes: Vec<u8>) -> Result<Vec<u8>> {
        let mut nonce = [0; NONCE_LEN];
        ensure!(SystemRandom::new().fill(&mut nonce).is_ok(), "the system gives no random numbers");
        let unique = Nonce::assume_unique_for_key(nonce);
        let sealed = self.0.seal_in_place_append_tag(unique, Aad::from(path), &mut bytes);
        ensure!(sealed.is_ok(), "{path} cannot be encrypted");
        bytes.extend_from_slice(&nonce);
        Ok(bytes)
    }

    pub fn open(&self, path: &str, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
        let nonce = bytes.split_off(bytes.len().checked_sub(NONCE_LEN)?);
        let nonce = Nonce::try_assume_unique_for_key(&nonce).ok()?;
        let len = self.0.open_in_place(nonce, Aad::from(path), &mut bytes).ok()?.len();
        bytes.truncate(len);
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_sealed_opens_with_the_same_key_at_the_same_place() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let key = Key::create(&path).unwrap();
        assert!(Key::create(&path).is_err(), "a key is never replaced");
        let sealed = key.seal("data/x", b"secret".to_vec()).unwrap();
        assert_eq!(sealed.len(), 6 + OVERHEAD);
        assert!(!sealed.windows(6).any(|part| part == b"secret"));
        let again = Key::read(&path).unwrap();
        assert_eq!(again.open("data/x", sealed.clone()).unwrap(), b"secret");
        assert_eq!((again.check.clone(), again.name(b"x").unwrap()), (key.check.clone(), key.name(b"x").unwrap()));
        assert!(key.open("data/y", sealed.clone()).is_none());
        let other = Key::create(&dir.path().join("other")).unwrap();
        assert!(other.open("data/x", sealed.clone()).is_none() && other.check != key.check);
        for len in 0..sealed.len() {
            assert!(key.open("data/x", sealed[..len].to_vec()).is_none());
        }
        std::fs::write(&path, "short").unwrap();
        assert!(Key::read(&path).is_err());
        std::fs::write(&path, r#"{"format": 2}"#).unwrap();
        assert!(Key::read(&path).err().unwrap().to_string().contains("key was written by a newer Levee"));
    }
}
