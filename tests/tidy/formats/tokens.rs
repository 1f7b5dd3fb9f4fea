//! The normalized text of tokens, as the listings record it.

use crate::source::word;
use proc_macro2::{Delimiter, Group, TokenTree};

/// Drops visibility, trailing commas, and the attributes that do not affect a stored form.
pub fn simplify(tokens: impl IntoIterator<Item = TokenTree>) -> Vec<TokenTree> {
    let (mut kept, mut before) = (vec![], String::new());
    for token in tokens {
        let previous = std::mem::replace(&mut before, word(&token));
        let TokenTree::Group(group) = &token else {
            // An inner attribute is treated like an outer one.
            match (previous.as_str(), before.as_str()) {
                ("#", "!") => before = previous,
                (_, "pub") => {}
                _ => kept.push(token),
            }
            continue;
        };
        let first = group.stream().into_iter().next().as_ref().map(word).unwrap_or_default();
        match (previous.as_str(), first.as_str()) {
            ("#", name) if !["serde", "repr", "default", "cfg", "cfg_attr"].contains(&name) => drop(kept.pop()),
            ("pub", "crate" | "super" | "in") => {}
            _ => kept.push(Group::new(group.delimiter(), simplify(group.stream()).into_iter().collect()).into()),
        }
    }
    kept.pop_if(|last| word(last) == ",");
    kept
}

/// One line, without module paths.
pub fn text(tokens: impl IntoIterator<Item = TokenTree>) -> String {
    let mut words: Vec<String> = vec![];
    for token in tokens {
        let next = match token {
            TokenTree::Group(group) => match (group.delimiter(), text(group.stream())) {
                (Delimiter::Parenthesis, inner) => format!("({inner})"),
                (Delimiter::Bracket, inner) => format!("[{inner}]"),
                (_, inner) => format!("{{ {inner} }}"),
            },
            other => other.to_string().replace("super::", "").replace("crate::", "").replace('\n', " "),
        };
        match (words.as_mut_slice(), next.as_str()) {
            ([.., module, last], ":") if last == ":" && module.starts_with(char::is_lowercase) => {
                words.truncate(words.len() - 2);
            }
            ([.., last], ":") if last == ":" => *last += &next,
            ([.., last], ">") if last == "=" => *last += &next,
            _ => words.push(next),
        }
    }
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    words.iter().fold(String::new(), |line, next| {
        let ends_word = line.ends_with(|c| is_word(c) || "]>".contains(c));
        let follows_separator = line.ends_with([',', ';', '=', ':']) && !line.ends_with("::");
        let is_spaced = next.starts_with(['{', '=']) || (ends_word && next.starts_with(is_word));
        let space = if !line.is_empty() && (follows_separator || is_spaced) { " " } else { "" };
        line + space + next
    })
}
