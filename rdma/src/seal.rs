//! Protection of the frames of one direction of a link, with AES-256-GCM (NIST SP 800-38D).
//!
//! ```text
//! encrypted       header | encrypted(message | data) | tag
//! authenticated   header | message | encrypted(POLYVAL of data) | tag | data
//! ```
//!
//! Everything in front of the encrypted part is associated data. The second form leaves block data where it is, so that
//! it is still sent and received without a copy. POLYVAL (RFC 8452) is a universal hash: with a secret key and a hidden
//! result, nobody can find other data that gives the same result.
//!
//! The nonce is the number of the frame, so a frame that is dropped, repeated or reordered ends the link. Both ends
//! derive the next keys after the same number of bytes.

use crate::limits::BYTES_PER_KEY;
use levee_proto::wire::{HEADER_LEN, Malformed};
use polyval::Polyval;
use polyval::universal_hash::UniversalHash;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;

const TAG_LEN: usize = 16;
const HASH_LEN: usize = 16;
const FORGED: Malformed = Malformed("it is not authentic");

pub(crate) struct Seal {
    pub encrypts: bool,
    next_secret: [u8; 32],
    key: LessSafeKey,
    hash: Polyval,
    frames: u64,
    bytes: u64,
}

impl Seal {
    pub fn new(secret: &[u8], encrypts: bool) -> Seal {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let key = UnboundKey::new(&AES_256_GCM, &derive::<32>(&secret, "key")).expect("AES-256 takes 32 bytes");
        let (hash, next_secret) = (Polyval::new(&derive::<16>(&secret, "hash").into()), derive(&secret, "next"));
        Seal { encrypts, next_secret, key: LessSafeKey::new(key), hash, frames: 0, bytes: 0 }
    }

    /// Bytes that a frame grows by.
    pub fn overhead(&self) -> usize {
        if self.encrypts { TAG_LEN } else { HASH_LEN + TAG_LEN }
    }

    /// Completes the frame whose header and message are in `out`, from `start` on. Unless it encrypts, the caller has
    /// to send `data` after that.
    pub fn close(&mut self, out: &mut Vec<u8>, start: usize, data: &[impl AsRef<[u8]>]) {
        let pieces = data.iter().map(AsRef::as_ref);
        let nonce = self.next_nonce(out.len() - start + pieces.clone().map(<[u8]>::len).sum::<usize>());
        let plain_len = if self.encrypts { HEADER_LEN } else { out.len() - start };
        match self.encrypts {
            true => pieces.for_each(|piece| out.extend_from_slice(piece)),
            false => out.extend_from_slice(&self.hash_of(pieces)),
        }
        let (plain, secret) = out[start..].split_at_mut(plain_len);
        let tag =
            self.key.seal_in_place_separate_tag(nonce, Aad::from(plain), secret).expect("a frame is below 64 GiB");
        out.extend_from_slice(tag.as_ref());
    }

    /// Checks a whole encrypted frame, and decrypts it where it is.
    pub fn decrypt(&mut self, frame: &mut [u8]) -> Result<(), Malformed> {
        let nonce = self.next_nonce(frame.len() - self.overhead());
        let (header, secret) = frame.split_at_mut(HEADER_LEN);
        self.key.open_in_place(nonce, Aad::from(header), secret).map(drop).map_err(|_| FORGED)
    }

    /// Checks a whole authenticated frame.
    pub fn verify(&mut self, frame: &[u8], meta_len: usize) -> Result<(), Malformed> {
        let nonce = self.next_nonce(frame.len() - self.overhead());
        let (plain, rest) = frame.split_at(HEADER_LEN + meta_len);
        let (&(mut secret), data) = rest.split_first_chunk::<{ HASH_LEN + TAG_LEN }>().ok_or(FORGED)?;
        let hash = self.key.open_in_place(nonce, Aad::from(plain), &mut secret).map_err(|_| FORGED)?;
        // The time that this takes tells nothing of use: the keys are dropped at the first difference.
        if *hash == self.hash_of([data]) { Ok(()) } else { Err(FORGED) }
    }

    /// All pieces but the last have a multiple of [`HASH_LEN`] bytes.
    fn hash_of<'a>(&self, pieces: impl IntoIterator<Item = &'a [u8]>) -> [u8; HASH_LEN] {
        let mut hash = self.hash.clone();
        pieces.into_iter().for_each(|piece| hash.update_padded(piece));
        hash.finalize().into()
    }

    fn next_nonce(&mut self, len: usize) -> Nonce {
        if self.bytes >= BYTES_PER_KEY {
            *self = Seal::new(&self.next_secret, self.encrypts);
        }
        self.bytes += len as u64;
        self.frames += 1;
        let mut nonce = [0; 12];
        nonce[..8].copy_from_slice(&self.frames.to_le_bytes());
        Nonce::assume_unique_for_key(nonce)
    }
}

fn derive<const LEN: usize>(secret: &hmac::Key, purpose: &str) -> [u8; LEN] {
    *hmac::sign(secret, purpose.as_bytes()).as_ref().first_chunk().expect("no key is longer than a SHA-256")
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATA: &[u8] = b"the data of a guest, longer than one block of the hash";

    fn frame(seal: &mut Seal) -> Vec<u8> {
        let mut frame = vec![7; HEADER_LEN + 5];
        seal.close(&mut frame, 0, &[DATA]);
        [&frame[..], if seal.encrypts { &[][..] } else { DATA }].concat()
    }

    fn opens(seal: &mut Seal, frame: &[u8]) -> bool {
        if seal.encrypts { seal.decrypt(&mut frame.to_vec()) } else { seal.verify(frame, 5) }.is_ok()
    }

    #[test]
    fn changed_repeated_and_missing_frames_are_noticed() {
        for encrypts in [true, false] {
            let new = || Seal::new(&[1; 32], encrypts);
            let (mut sender, mut receiver) = (new(), new());
            let (first, second) = (frame(&mut sender), frame(&mut sender));
            assert_eq!(first.windows(DATA.len()).any(|part| part == DATA), !encrypts);
            for bit in 0..first.len() * 8 {
                let mut changed = first.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert!(!opens(&mut new(), &changed), "bit {bit}");
            }
            assert!(!opens(&mut new(), &second));
            assert!(opens(&mut receiver, &first) && opens(&mut receiver, &second) && !opens(&mut receiver, &second));
        }
    }

    #[test]
    fn both_ends_change_keys_at_the_same_frame() {
        for encrypts in [true, false] {
            let new = || Seal { bytes: BYTES_PER_KEY - 250, ..Seal::new(&[1; 32], encrypts) };
            let (mut sender, mut receiver) = (new(), new());
            assert!((0..6).all(|_| opens(&mut receiver, &frame(&mut sender))));
            assert_ne!(sender.next_secret, new().next_secret);
        }
    }
}
