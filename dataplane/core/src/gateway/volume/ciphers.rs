//! The keys of an encrypted volume and of its ancestors.
//!
//! Data is encrypted before its checksums are computed, and decrypted after they were checked. So replicas, repair,
//! scrubbing and the host's cache of snapshots see only ciphertext, and need no key. A block without data is not
//! encrypted: it reads as zeros.

use crate::xts::{Xts, expand, unit};
use levee_buffer::Bytes;
use levee_proto::VolumeId;
use levee_proto::api::OpenedVolume;
use levee_xts::Units;
use std::rc::Rc;

pub struct Ciphers {
    own: VolumeId,
    keys: Vec<(VolumeId, Rc<Xts>)>,
    /// Keys are missing: the gateway can repair copies, but must neither read nor write the volume's content.
    pub is_locked: bool,
}

impl Ciphers {
    pub fn new(opened: &OpenedVolume) -> Ciphers {
        let given = opened.encryption.as_deref();
        let keys =
            given.iter().flat_map(|e| e.volumes.iter().copied().zip(e.keys.iter().map(expand).map(Rc::new))).collect();
        let is_locked = given.is_some_and(|e| !e.has_keys()) && !crate::mutant!("served without its keys");
        Ciphers { own: opened.id, keys, is_locked }
    }

    /// Whether what the volume writes is encrypted.
    pub fn encrypts(&self) -> bool {
        self.own(0).key.is_some()
    }

    /// For the volume's own chunk at a position.
    pub fn own(&self, index: u32) -> ChunkCipher<'_> {
        self.of(self.own, index)
    }

    /// For a chunk of an ancestor, and for the same chunk of its mirrors.
    pub fn of(&self, volume: VolumeId, index: u32) -> ChunkCipher<'_> {
        let volume = if crate::mutant!("ancestors are read with the clone's key") { self.own } else { volume };
        ChunkCipher { key: self.keys.iter().find(|(id, _)| *id == volume).map(|(_, key)| key), index }
    }
}

/// The key of one chunk, if its volume is encrypted.
#[derive(Clone, Copy)]
pub struct ChunkCipher<'a> {
    key: Option<&'a Rc<Xts>>,
    index: u32,
}

impl ChunkCipher<'_> {
    pub const PLAIN: ChunkCipher<'static> = ChunkCipher { key: None, index: 0 };

    /// For consecutive blocks from `first` on.
    #[inline]
    pub fn units(self, first: u32) -> Option<Units> {
        self.key.map(|key| Units { key: key.clone(), first: unit(self.index, first) })
    }

    /// Encrypts consecutive blocks. Those of a plain volume are not copied.
    pub fn encrypt(self, first: u32, data: Bytes) -> Bytes {
        match self.units(first) {
            Some(units) => units.encrypt(data),
            None => data,
        }
    }
}
