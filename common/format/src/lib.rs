//! Version checks for stored data. `docs/internals/formats.md` lists the formats.
//!
//! A JSON document states its version in the top-level field `format`. Without that field it has version 1. Later
//! versions remain JSON, so only a syntax error proves damage. Data that fails in any other way may be valid for a
//! newer release, and must not be overwritten or treated as absent. It may be deleted on request or when it expires,
//! unless it states a newer version.
#![forbid(unsafe_code)]

pub mod partition;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display};

/// Part of every message about an unknown version. Scripts may match it.
pub const NEWER: &str = "written by a newer Levee";

/// Maximum number of characters quoted from the parser, whose messages list all expected names.
const MAX_DETAIL: usize = 100;

/// Why stored data cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The file or record.
    name: String,
    cause: Cause,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Cause {
    Newer { unit: &'static str, found: u64, known: u32 },
    Unexpected(String),
    Damaged { detail: String, advice: Option<&'static str> },
}

impl Error {
    /// The data is well-formed, but this program would not have written it.
    pub fn unexpected(name: impl Display, detail: impl Display) -> Error {
        Error { name: name.to_string(), cause: Cause::Unexpected(detail.to_string()) }
    }

    /// No release would have written the data.
    pub fn damaged(name: impl Display, detail: impl Display) -> Error {
        Error { name: name.to_string(), cause: Cause::Damaged { detail: detail.to_string(), advice: None } }
    }

    pub fn is_damage(&self) -> bool {
        matches!(self.cause, Cause::Damaged { .. })
    }

    /// Whether the data states a later version or level.
    pub fn is_newer(&self) -> bool {
        matches!(self.cause, Cause::Newer { .. })
    }

    /// Adds advice that is safe only if the data is certainly damaged, such as to delete it.
    pub fn if_damaged(mut self, remedy: &'static str) -> Error {
        if let Cause::Damaged { advice, .. } = &mut self.cause {
            *advice = Some(remedy);
        }
        self
    }

    /// The error of this type among `error` and its sources.
    pub fn find<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Error> {
        std::iter::successors(Some(error), |error| error.source()).find_map(|error| error.downcast_ref())
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match &self.cause {
            Cause::Newer { unit, found, known } => write!(
                f,
                "{name} was {NEWER} (it has {unit} {found}, this program reads up to {known}): use that release"
            ),
            Cause::Unexpected(detail) => write!(f, "{name} was {NEWER}, or edited ({detail})"),
            Cause::Damaged { detail, advice: None } => write!(f, "{name} is damaged ({detail})"),
            Cause::Damaged { detail, advice: Some(advice) } => write!(f, "{name} is damaged ({detail}): {advice}"),
        }
    }
}

impl std::error::Error for Error {}

/// Whether the cause of an error is data that a newer release may have written.
pub fn may_be_newer(error: &(dyn std::error::Error + 'static)) -> bool {
    Error::find(error).is_some_and(|error| !error.is_damage())
}

/// Accepts the versions from 1 to `known`.
pub fn check_version(name: impl Display, found: u64, known: u32) -> Result<(), Error> {
    check(name, "format version", found, known)
}

/// Accepts the meta servers' levels from 1 to `known`.
pub fn check_level(name: impl Display, found: u32, known: u32) -> Result<(), Error> {
    check(name, "level", found.into(), known)
}

fn check(name: impl Display, unit: &'static str, found: u64, known: u32) -> Result<(), Error> {
    match found {
        0 => Err(Error::unexpected(name, format_args!("it has {unit} 0"))),
        _ if found <= known.into() => Ok(()),
        _ => Err(Error { name: name.to_string(), cause: Cause::Newer { unit, found, known } }),
    }
}

/// Refuses a JSON object that states an unknown version. Accepts any other bytes.
pub fn check_json(name: impl Display, bytes: &[u8], known: u32) -> Result<(), Error> {
    #[derive(Deserialize)]
    struct Header {
        format: serde_json::Value,
    }
    // serde would also read a struct from an array.
    let header = bytes.trim_ascii_start().starts_with(b"{").then(|| serde_json::from_slice::<Header>(bytes));
    match header.and_then(Result::ok).map(|header| header.format.as_u64()) {
        Some(Some(found)) => check_version(name, found, known),
        Some(None) => Err(Error::unexpected(name, "its format version is not a number")),
        None => Ok(()),
    }
}

/// Checks the version of a JSON document, then parses it.
pub fn from_json<T: DeserializeOwned>(name: impl Display, bytes: &[u8], known: u32) -> Result<T, Error> {
    check_json(&name, bytes, known)?;
    parse(name, bytes)
}

/// Parses JSON whose version is stored elsewhere. The error quotes no field's value, which could be a secret.
pub fn parse<T: DeserializeOwned>(name: impl Display, bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(|error| match serde_json::from_slice::<IgnoredAny>(bytes) {
        Err(syntax) => Error::damaged(name, syntax),
        Ok(IgnoredAny) => Error::unexpected(name, describe(&error)),
    })
}

fn describe(error: &serde_json::Error) -> String {
    let text = error.to_string();
    if !["unknown field", "unknown variant", "missing field"].iter().any(|start| text.starts_with(start)) {
        return format!("unexpected value at line {} column {}", error.line(), error.column());
    }
    let text = text.split(", expected").next().unwrap_or_default();
    text.chars().filter(|c| !c.is_control()).take(MAX_DETAIL).collect()
}

/// A struct with its version, for writing. Only for types whose readers in all releases ignore unknown fields.
pub fn versioned<T: Serialize>(value: &T, format: u32) -> impl Serialize {
    #[derive(Serialize)]
    struct Versioned<'a, T> {
        format: u32,
        #[serde(flatten)]
        value: &'a T,
    }
    Versioned { format, value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Sample {
        size: u32,
        kind: Kind,
    }

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Kind {
        Plain,
    }

    fn read(text: &str) -> Result<Sample, Error> {
        from_json("a.json", text.as_bytes(), 1).map_err(|error| error.if_damaged("delete it"))
    }

    #[test]
    fn the_version_is_written_and_defaults_to_1() {
        let sample = Sample { size: 7, kind: Kind::Plain };
        let text = serde_json::to_string(&versioned(&sample, 1)).unwrap();
        assert_eq!(text, r#"{"format":1,"size":7,"kind":"Plain"}"#);
        assert_eq!(read(&text).unwrap(), sample);
        assert_eq!(read(r#"{"size":7,"kind":"Plain"}"#).unwrap(), sample);
        assert_eq!(from_json::<Vec<u32>>("a.json", b"[2]", 1).unwrap(), [2]);
    }

    #[test]
    fn a_newer_version_is_refused_whether_or_not_the_rest_parses() {
        for text in [r#"{"size":7,"kind":"Plain","format":2}"#, r#" {"size":[],"format":2}"#] {
            assert_eq!(
                read(text).unwrap_err().to_string(),
                "a.json was written by a newer Levee (it has format version 2, this program reads up to 1): \
                 use that release"
            );
        }
    }

    #[test]
    fn only_a_syntax_error_is_damage() {
        let unexpected = [r#"{"size":7,"kind":"Packed"}"#, r#"{"size":"secret"}"#, r#"{"format":"2.0"}"#, "{}"];
        for text in unexpected {
            let error = read(text).unwrap_err();
            let message = error.to_string();
            assert!(may_be_newer(&error) && message.contains("written by a newer Levee, or edited"), "{message}");
            assert!(!message.contains("delete") && !message.contains("secret"), "{message}");
        }
        for text in ["", r#"{"size":"secret","#, "\0\0\0\0"] {
            let error = read(text).unwrap_err();
            assert!(!may_be_newer(&error) && error.to_string().ends_with("): delete it"), "{error}");
        }
    }
}
