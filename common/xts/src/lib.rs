//! AES-256-XTS (IEEE 1619) with 4 KiB as the data unit. Decision 33 gives the reasons.
//!
//! Nothing public is generic, so that this code is optimized with this crate, whoever calls it.

mod portable;
#[cfg(target_arch = "x86_64")]
mod x86;

use aes::cipher::{BlockCipherEncrypt, KeyInit};
use aes::{Aes256, Aes256Enc};
pub use portable::UNIT_SIZE;

/// An expanded key.
pub struct Xts {
    data: Aes256,
    tweak: Aes256Enc,
    #[cfg(target_arch = "x86_64")]
    vector: Option<x86::Cipher>,
}

impl Xts {
    pub fn new(data: &[u8; 32], tweak: &[u8; 32]) -> Xts {
        Xts {
            data: Aes256::new(data.into()),
            tweak: Aes256Enc::new(tweak.into()),
            #[cfg(target_arch = "x86_64")]
            vector: x86::Cipher::supported(data).next(),
        }
    }

    /// Encrypts whole data units, numbered from `first`.
    pub fn encrypt(&self, first: u64, units: &mut [u8]) {
        self.apply::<true>(first, units);
    }

    /// The inverse of [`Xts::encrypt`].
    pub fn decrypt(&self, first: u64, units: &mut [u8]) {
        self.apply::<false>(first, units);
    }

    fn apply<const ENCRYPT: bool>(&self, first: u64, units: &mut [u8]) {
        let (units, rest) = units.as_chunks_mut::<UNIT_SIZE>();
        assert!(rest.is_empty(), "only whole data units are encrypted");
        for (number, unit) in (u128::from(first)..).zip(units) {
            let mut tweak = aes::Block::from(number.to_le_bytes());
            self.tweak.encrypt_block(&mut tweak);
            let tweak = u128::from_le_bytes(tweak.into());
            #[cfg(target_arch = "x86_64")]
            if let Some(cipher) = &self.vector {
                cipher.apply::<ENCRYPT>(tweak, unit);
                continue;
            }
            portable::apply::<ENCRYPT>(&self.data, tweak, unit);
        }
    }
}
