//! Digests, and readers that check them.

use anyhow::{Result, ensure};
use ring::digest::{Algorithm, Context, SHA256, SHA512};
use serde::Deserialize;
use std::io::{self, Read};

/// A well-formed digest, which is safe to use in a path or a message.
#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub struct Digest {
    pub text: String,
    algorithm: &'static Algorithm,
}

impl TryFrom<String> for Digest {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Digest, Self::Error> {
        let (algorithm, digits) = match text.split_once(':') {
            Some(("sha256", digits)) => (&SHA256, digits),
            Some(("sha512", digits)) => (&SHA512, digits),
            _ => return Err("a digest is neither sha256 nor sha512"),
        };
        let is_valid = hex::decode(digits).is_ok_and(|bytes| bytes.len() == algorithm.output_len());
        if is_valid { Ok(Digest { text, algorithm }) } else { Err("a digest is malformed") }
    }
}

/// What is read from it must not be kept unless [`Checked::finish`] succeeds.
pub struct Checked<R> {
    inner: R,
    hash: Context,
    expected: String,
}

impl<R: Read> Checked<R> {
    pub fn new(inner: R, digest: &Digest) -> Checked<R> {
        Checked { inner, hash: Context::new(digest.algorithm), expected: digest.text.clone() }
    }

    /// Reads the rest, and compares the digests.
    pub fn finish(mut self) -> Result<()> {
        io::copy(&mut self, &mut io::sink())?;
        let is_intact = self.expected.ends_with(&hex::encode(self.hash.finish()));
        ensure!(is_intact, "the content does not match its digest {}: copy the image again", self.expected);
        Ok(())
    }
}

impl<R: Read> Read for Checked<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read(buffer).inspect(|len| self.hash.update(&buffer[..*len]))
    }
}
