//! The keys of an encrypted volume and of its ancestors.
//!
//! Data is encrypted before its checksums are computed, and decrypted after they were checked. So replicas, repair,
//! scrubbing and the host's cache of snapshots see only ciphertext, and need no key. A block without data is not
//! encrypted: it reads as zeros.

use crate::xts::{Xts, expand, unit};
use levee_buffer::Bytes;
use levee_proto::api::OpenedVolume;
use levee_proto::wire::{BlockEntry, BlockKind};
use levee_proto::{BLOCK_SIZE, VolumeId};

pub struct Ciphers {
    own: VolumeId,
    keys: Vec<(VolumeId, Xts)>,
    /// Keys are missing: the gateway can repair copies, but must neither read nor write the volume's content.
    pub is_locked: bool,
}

impl Ciphers {
    pub fn new(opened: &OpenedVolume) -> Ciphers {
        let given = opened.encryption.as_deref();
        let keys = given.iter().flat_map(|e| e.volumes.iter().copied().zip(e.keys.iter().map(expand))).collect();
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

/// Encrypts and decrypts blocks of one chunk. It leaves those of a plain volume as they are, without a copy.
#[derive(Clone, Copy)]
pub struct ChunkCipher<'a> {
    key: Option<&'a Xts>,
    index: u32,
}

impl ChunkCipher<'_> {
    pub const PLAIN: ChunkCipher<'static> = ChunkCipher { key: None, index: 0 };

    pub fn is_plain(self) -> bool {
        self.key.is_none()
    }

    /// Encrypts consecutive blocks.
    pub fn encrypt(self, first: u32, data: Bytes) -> Bytes {
        let Some(key) = self.key else { return data };
        let mut data = data.into_buffer();
        key.encrypt(unit(self.index, first), &mut data);
        data.into()
    }

    /// Decrypts the data of a replica's answer.
    pub fn decrypt(self, entries: &[BlockEntry], data: Bytes) -> Bytes {
        if self.key.is_none() {
            return data;
        }
        let mut data = data.into_buffer();
        let stored = entries.iter().filter(|e| e.kind == BlockKind::Data);
        stored.zip(data.chunks_exact_mut(BLOCK_SIZE)).for_each(|(e, data)| self.decrypt_block(e.block, data));
        data.into()
    }

    pub fn decrypt_block(self, block: u32, data: &mut [u8]) {
        if let Some(key) = self.key {
            key.decrypt(unit(self.index, block), data);
        }
    }
}
