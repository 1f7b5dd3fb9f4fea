//! Reads text files that people and their editors have written.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// Largest configuration, credential or record file, bytes.
pub const MAX_TEXT: u64 = 1 << 20;

/// Reads at most [`MAX_TEXT`] bytes. A byte order mark selects UTF-16, and is not part of the result.
pub fn read_text(path: impl AsRef<Path>) -> io::Result<String> {
    text_from(File::open(path)?)
}

/// Like [`read_text`], for standard input or a file that is open already.
pub fn text_from(source: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if source.take(MAX_TEXT + 1).read_to_end(&mut bytes)? as u64 > MAX_TEXT {
        return Err(io::Error::new(ErrorKind::FileTooLarge, format!("it is larger than {MAX_TEXT} bytes")));
    }
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (_, _, true) => Err(io::Error::new(ErrorKind::InvalidData, "it is not UTF-8 text")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_select_the_encoding() {
        for bytes in [&b"a\xc3\xa9"[..], b"\xef\xbb\xbfa\xc3\xa9", b"\xff\xfea\0\xe9\0", b"\xfe\xff\0a\0\xe9"] {
            assert_eq!(text_from(bytes).unwrap(), "aé");
        }
        for bytes in [&b"a\xe9"[..], b"\xff\xfea", b"\xff\xfe\0\xd8"] {
            assert_eq!(text_from(bytes).unwrap_err().kind(), ErrorKind::InvalidData);
        }
    }

    #[test]
    fn an_endless_file_is_refused() {
        assert_eq!(read_text("/dev/zero").unwrap_err().kind(), ErrorKind::FileTooLarge);
        assert!(text_from(io::repeat(b'#').take(MAX_TEXT)).is_ok());
    }
}
