//! CHAP (RFC 1994): the initiator proves that it knows a secret. The target does not authenticate itself.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use ring::digest::{SHA256, digest};
use ring::rand::{SystemRandom, generate};

const MD5: &str = "5";
const SHA_256: &str = "7";

#[derive(Debug)]
pub struct Challenge {
    pub algorithm: &'static str,
    pub id: u8,
    pub bytes: Vec<u8>,
}

impl Challenge {
    /// With the best of the offered algorithms, if one is known.
    pub fn new(offered: &str) -> Option<Challenge> {
        let is_offered = |known: &(&str, usize)| offered.split(',').any(|one| one == known.0);
        let (algorithm, len) = [(SHA_256, 32), (MD5, 16)].into_iter().find(is_offered)?;
        let random: [u8; 33] = generate(&SystemRandom::new()).ok()?.expose();
        Some(Challenge { algorithm, id: random[32], bytes: random[..len].to_vec() })
    }

    pub fn accepts(&self, response: &str, secret: &str) -> bool {
        let message = [&[self.id], secret.as_bytes(), &self.bytes].concat();
        let expected = match self.algorithm {
            MD5 => Md5::digest(&message).to_vec(),
            _ => digest(&SHA256, &message).as_ref().to_vec(),
        };
        // Each challenge gets one attempt, so the time of the comparison reveals nothing of use.
        decode(response) == Some(expected)
    }
}

fn decode(value: &str) -> Option<Vec<u8>> {
    match value.split_at_checked(2)? {
        ("0x" | "0X", digits) => hex::decode(format!("{}{digits}", "0".repeat(digits.len() % 2))).ok(),
        ("0b" | "0B", digits) => STANDARD.decode(digits).ok(),
        _ => None,
    }
}
