//! Data that travels with its key, so that the copy from or to a guest's memory can encrypt or decrypt it.

use crate::Xts;
use levee_buffer::{Buffer, Bytes, List};
use std::rc::Rc;

/// A key, and the number of the first of consecutive data units.
#[derive(Clone)]
pub struct Units {
    pub key: Rc<Xts>,
    pub first: u64,
}

impl Units {
    /// Encrypts whole units, in place if `data` is not shared.
    pub fn encrypt(&self, data: Bytes) -> Bytes {
        let mut data = data.into_buffer();
        self.key.encrypt(self.first, &mut data);
        data.into()
    }
}

/// Consecutive bytes of a read, which may still be encrypted.
pub struct Part {
    pub bytes: Bytes,
    /// `None`: the bytes are plaintext. Otherwise they are whole units.
    pub units: Option<Units>,
}

/// The data of a read, in the buffers that it arrived in. Only the copy to the reader joins and decrypts it.
#[derive(Default)]
pub struct ReadData(pub List<Part>);

impl ReadData {
    /// The plaintext in one piece. A single part is not copied, unless it is encrypted and shared.
    pub fn into_plain(mut self) -> Bytes {
        if let [Part { bytes, units }] = &mut self.0[..] {
            let bytes = std::mem::take(bytes);
            let Some(units) = units else { return bytes };
            let mut data = bytes.into_buffer();
            units.key.decrypt(units.first, &mut data);
            return data.into();
        }
        let mut whole = Buffer::new(self.0.iter().map(|part| part.bytes.len()).sum());
        let mut rest = &mut whole[..];
        for Part { bytes, units } in self.0.iter() {
            let (place, behind) = rest.split_at_mut(bytes.len());
            place.copy_from_slice(bytes);
            if let Some(units) = units {
                units.key.decrypt(units.first, place);
            }
            rest = behind;
        }
        whole.into()
    }
}

impl From<Bytes> for ReadData {
    #[inline]
    fn from(bytes: Bytes) -> ReadData {
        ReadData([Part { bytes, units: None }].into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UNIT_SIZE;

    #[test]
    fn each_part_is_decrypted_with_its_own_key_and_numbers() {
        let plain = Bytes::from_iter((0..2 * UNIT_SIZE).map(|at| (at % 251) as u8));
        let part = |key: u8, first| {
            let units = Units { key: Rc::new(Xts::new(&[key; 32], &[!key; 32])), first };
            Part { bytes: units.encrypt(plain.clone()), units: Some(units) }
        };
        assert_ne!(part(1, 7).bytes, plain);
        assert_eq!(ReadData([part(1, 7)].into()).into_plain(), plain);
        let parts = vec![part(1, 7), Part { bytes: plain.clone(), units: None }, part(2, 0)];
        assert_eq!(ReadData(parts.into()).into_plain(), plain.repeat(3));
        assert!(ReadData::default().into_plain().is_empty());
    }
}
