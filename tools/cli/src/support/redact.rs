//! Removes secrets from text: those that are known, and whatever has the form or the name of one.
//!
//! In doubt it removes too much, such as a SHA-256 sum. Each rule takes linear time.

use std::collections::BTreeSet;
use std::ops::Range;

const MARK: &str = "[redacted]";
/// Shorter values are ordinary words, unless they are called a password.
const MIN_SECRET: usize = 8;
/// Digits of a key, of a token's secret, and of a line of PEM.
const KEY_DIGITS: usize = 64;
/// Endings of the names of secrets, in lower case and with `_` for `-`.
const SECRET_NAMES: [&str; 10] = [
    "secret",
    "password",
    "passphrase",
    "token",
    "signature",
    "credential",
    "authorization",
    "_key",
    "key_id",
    "apikey",
];

pub struct Redactor {
    known: BTreeSet<String>,
}

impl Redactor {
    pub fn new(known: impl Iterator<Item = String>) -> Redactor {
        // In JSON and in logs, quotes and backslashes are escaped.
        let spellings = |secret: String| [secret.replace('\\', "\\\\").replace('"', "\\\""), secret];
        Redactor { known: known.filter(|secret| secret.len() >= MIN_SECRET).flat_map(spellings).collect() }
    }

    pub fn redact(&self, text: &str) -> String {
        let occurrences = self.known.iter().flat_map(|secret| text.match_indices(secret.as_str()));
        let mut found: Vec<_> = occurrences.map(|(at, secret)| at..at + secret.len()).collect();
        found.extend(private_keys(text));
        found.extend(
            runs(text, |byte| byte.is_ascii_alphanumeric() || b"+/".contains(&byte))
                .filter(|run| run.len() >= KEY_DIGITS),
        );
        found.extend(user_infos(text));
        let mut next = 0;
        for word in runs(text, |byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte)) {
            if word.start >= next
                && let Some(secret) = secret_at(text, word)
            {
                next = secret.end;
                found.push(secret);
            }
        }
        found.sort_by_key(|range| range.start);
        let (mut clean, mut done) = (String::with_capacity(text.len()), 0);
        for range in found {
            if range.start >= done {
                clean.push_str(&text[done..range.start]);
                clean.push_str(MARK);
            }
            done = done.max(range.end);
        }
        clean + &text[done..]
    }
}

pub fn is_secret_name(name: &str) -> bool {
    let fold = |byte: &u8| if *byte == b'-' { b'_' } else { byte.to_ascii_lowercase() };
    let ends_with = |ending: &&str| {
        let start = name.len().checked_sub(ending.len());
        start.is_some_and(|start| name.as_bytes()[start..].iter().map(fold).eq(ending.bytes()))
    };
    SECRET_NAMES.iter().any(ends_with)
}

/// The longest ranges of the ASCII characters that `belongs` accepts.
fn runs(text: &str, belongs: impl Fn(u8) -> bool) -> impl Iterator<Item = Range<usize>> {
    let (bytes, mut at) = (text.as_bytes(), 0);
    std::iter::from_fn(move || {
        let start = at + bytes[at..].iter().position(|byte| belongs(*byte))?;
        at = start + bytes[start..].iter().take_while(|byte| belongs(**byte)).count();
        Some(start..at)
    })
}

/// The bodies of PEM blocks. One without an end is cut at the end of its line.
fn private_keys(text: &str) -> impl Iterator<Item = Range<usize>> {
    const LABEL_END: &str = "PRIVATE KEY-----";
    text.match_indices(LABEL_END).filter_map(|(at, _)| {
        let is_begin = text[..at].rsplit("-----").next().is_some_and(|label| label.starts_with("BEGIN"));
        let (start, rest) = (at + LABEL_END.len(), &text[at + LABEL_END.len()..]);
        let body = rest.split("-----").next().filter(|_| is_begin)?;
        let is_closed = rest[body.len()..].starts_with("-----END");
        Some(start..start + if is_closed { body.len() } else { body.find('\n').unwrap_or(body.len()) })
    })
}

/// What stands before the `@` of a URL, if it has a password. That may contain an unescaped `/`.
fn user_infos(text: &str) -> impl Iterator<Item = Range<usize>> {
    const MAX_USER_INFO: usize = 512;
    text.match_indices("://").filter_map(|(at, _)| {
        let rest = text.as_bytes()[at + 3..].iter().take(MAX_USER_INFO);
        let url: Vec<u8> = rest.take_while(|byte| !byte.is_ascii_whitespace() && **byte != b'"').copied().collect();
        let end = url.iter().rposition(|byte| *byte == b'@')?;
        url[..end].contains(&b':').then_some(at + 3..at + 3 + end)
    })
}

/// The word, if it is a JSON web token or an AWS key id; or the value after it, if it names a secret.
fn secret_at(text: &str, word: Range<usize>) -> Option<Range<usize>> {
    let name = &text[word.clone()];
    let is_key_id = name.len() == 20 && (name.starts_with("AKIA") || name.starts_with("ASIA"));
    if is_key_id || name.starts_with("eyJ") && name.contains('.') {
        return Some(word);
    }
    let is_bearer = name.eq_ignore_ascii_case("bearer");
    if !is_bearer && !is_secret_name(name) {
        return None;
    }
    let name = name.to_ascii_lowercase();
    let after = text[word.end..].trim_start_matches(['\\', '"', '\'']);
    let (value, least) = match after.trim_start_matches([' ', '\t']).strip_prefix(['=', ':']) {
        Some(value) => (value, if name.ends_with("password") { 1 } else { MIN_SECRET }),
        // As in "CHAP secret VALUE" and "--password VALUE".
        None if after.starts_with(' ') && (is_bearer || name.ends_with("secret") || name.ends_with("-password")) => {
            (after, *levee_proto::api::SECRET_LENGTHS.start())
        }
        None => return None,
    };
    let value = value.trim_start_matches([' ', '\t']);
    let (start, inner) = (text.len() - value.len(), extent(value, name.ends_with("authorization")));
    (inner.len() >= least).then_some(start + inner.start..start + inner.end)
}

/// The value at the start of a text, without its quotes. An unquoted one is a word, or the whole line.
fn extent(text: &str, is_line: bool) -> Range<usize> {
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        let end = text.find(|c: char| c == '\n' || !is_line && c.is_whitespace()).unwrap_or(text.len());
        // These end the JSON string in which the value stands.
        return 0..text[..end].trim_end_matches(['"', ',']).len();
    };
    let mut is_escaped = false;
    let ends = |c: char| {
        let is_end = c == '\n' || c == quote && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_end
    };
    1..text[1..].find(ends).map_or(text.len(), |at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redact(text: &str) -> String {
        Redactor::new(["known\"word".to_string(), "short".into()].into_iter()).redact(text).replace(MARK, "#")
    }

    #[test]
    fn secrets_are_removed() {
        let key = "0f".repeat(32);
        for (text, clean) in [
            (&*format!("got levee_abc_{key}."), "got levee_abc_#."),
            ("é known\"word, \"known\\\"word\"", "é #, \"#\""),
            ("a eyJhbGci.eyJzdWIi.c2ln-_ b AKIAIOSFODNN7EXAMPLE", "a # b #"),
            (
                "-----BEGIN EC PRIVATE KEY-----\nMHc\nA==\n-----END EC PRIVATE KEY-----\n",
                "-----BEGIN EC PRIVATE KEY-----#-----END EC PRIVATE KEY-----\n",
            ),
            ("-----BEGIN PRIVATE KEY-----\\nMHc\nnext", "-----BEGIN PRIVATE KEY-----#\nnext"),
            ("AWS_SECRET_ACCESS_KEY=wJal/rXUt+é x", "AWS_SECRET_ACCESS_KEY=# x"),
            (r#"{"secret": "abc \" defgh", "a": "db-password=x","#, r##"{"secret": "#", "a": "db-password=#","##),
            ("CHAP secret 0123456789ab\nBearer 0123456789ab", "CHAP secret #\nBearer #"),
            ("Authorization: Basic dXNlcg==\nnext", "Authorization: #\nnext"),
            ("s3://id:a/b@c@host/x?X-Amz-Signature=0123abcd", "s3://#@host/x?X-Amz-Signature=#"),
            ("token = 'never closed", "token = '#"),
        ] {
            assert_eq!(redact(text), clean);
        }
    }

    #[test]
    fn ordinary_text_stays() {
        for text in [
            "credentials = \"/etc/levee/levee-stored.credentials\"",
            "the cluster at https://10.0.0.1:7400 needs a token: run `levee login`",
            "sftp://backup@host/levee has vm1@monday, a short one",
            "\"token\": null, token",
            "password=",
            "password=\"",
        ] {
            assert_eq!(redact(text), text);
        }
    }
}
