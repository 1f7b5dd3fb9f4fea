//! One file of a support bundle.

/// Most bytes of one part.
pub const MAX_PART: usize = 4 << 20;

pub struct Part {
    pub name: String,
    /// The text, or why there is none.
    pub content: Result<String, String>,
    pub is_truncated: bool,
}

impl Part {
    pub fn missing(name: impl Into<String>, why: impl ToString) -> Part {
        Part { name: name.into(), content: Err(why.to_string()), is_truncated: false }
    }

    /// Keeps the first lines. Only whole ones, because half of a secret would not be recognized.
    pub fn head(name: impl Into<String>, bytes: &[u8]) -> Part {
        let end = match bytes.len() > MAX_PART {
            true => bytes[..MAX_PART].iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1),
            false => bytes.len(),
        };
        Part::of(name, &bytes[..end], end < bytes.len())
    }

    /// Keeps the last whole lines.
    pub fn tail(name: impl Into<String>, bytes: &[u8]) -> Part {
        let Some(excess) = bytes.len().checked_sub(MAX_PART + 1) else { return Part::of(name, bytes, false) };
        let start = bytes[excess..].iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| excess + at + 1);
        Part::of(name, &bytes[start..], true)
    }

    fn of(name: impl Into<String>, bytes: &[u8], is_truncated: bool) -> Part {
        Part { name: name.into(), content: Ok(String::from_utf8_lossy(bytes).into_owned()), is_truncated }
    }
}
