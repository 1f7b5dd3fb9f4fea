//! AES-256-XTS (IEEE 1619) with 4 KiB as the data unit. Decision 33 gives the reasons.
//!
//! Nothing public is generic, so that this code is optimized with this crate, whoever calls it.

mod portable;
mod units;
#[cfg(target_arch = "x86_64")]
mod x86;

use aes::cipher::{BlockCipherEncrypt, KeyInit};
use aes::{Aes256, Aes256Enc};
pub use portable::UNIT_SIZE;
pub use units::{Part, ReadData, Units};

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

    /// The plaintext of one data unit.
    pub fn decrypted(&self, number: u64, unit: &[u8; UNIT_SIZE]) -> [u8; UNIT_SIZE] {
        let mut plain = *unit;
        self.decrypt(number, &mut plain);
        plain
    }

    /// Encrypts one data unit while it is copied. Another process may change the source meanwhile.
    ///
    /// # Safety
    /// `source` must be readable for [`UNIT_SIZE`] bytes.
    pub unsafe fn encrypt_from(&self, number: u64, source: *const u8, target: &mut [u8; UNIT_SIZE]) {
        // SAFETY: the caller guarantees the source, and the target is one unit.
        unsafe { self.copy::<true>(number, source, target.as_mut_ptr()) }
    }

    /// Decrypts one data unit while it is copied. The target never holds an intermediate result.
    ///
    /// # Safety
    /// `target` must be writable for [`UNIT_SIZE`] bytes.
    pub unsafe fn decrypt_to(&self, number: u64, source: &[u8; UNIT_SIZE], target: *mut u8) {
        // SAFETY: the source is one unit, and the caller guarantees the target.
        unsafe { self.copy::<false>(number, source.as_ptr(), target) }
    }

    fn apply<const ENCRYPT: bool>(&self, first: u64, units: &mut [u8]) {
        let (units, rest) = units.as_chunks_mut::<UNIT_SIZE>();
        assert!(rest.is_empty(), "only whole data units are encrypted");
        for (nth, unit) in (0..).zip(units) {
            let unit = unit.as_mut_ptr();
            // SAFETY: both are the same unit.
            unsafe { self.copy::<ENCRYPT>(first + nth, unit, unit) };
        }
    }

    /// # Safety
    /// Both pointers must be valid for [`UNIT_SIZE`] bytes. They may be equal.
    unsafe fn copy<const ENCRYPT: bool>(&self, number: u64, source: *const u8, target: *mut u8) {
        let mut tweak = aes::Block::from(u128::from(number).to_le_bytes());
        self.tweak.encrypt_block(&mut tweak);
        let tweak = u128::from_le_bytes(tweak.into());
        #[cfg(target_arch = "x86_64")]
        if let Some(cipher) = &self.vector {
            // SAFETY: the caller guarantees both.
            return unsafe { cipher.copy::<ENCRYPT>(tweak, source, target) };
        }
        // SAFETY: as above.
        let mut unit = unsafe { source.cast::<[u8; UNIT_SIZE]>().read() };
        portable::apply::<ENCRYPT>(&self.data, tweak, &mut unit);
        // SAFETY: as above.
        unsafe { target.cast::<[u8; UNIT_SIZE]>().write(unit) };
    }
}
