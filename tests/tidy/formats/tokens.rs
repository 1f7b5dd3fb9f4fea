//! Rust source as token trees, and their normalized text.

use crate::source::{comment_or_literal_end, is_word};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    /// An identifier, a literal or punctuation.
    Word(String),
    /// The opening bracket, and the tokens inside.
    Group(char, Vec<Token>),
}

impl Token {
    /// Empty for a group.
    pub fn word(&self) -> &str {
        match self {
            Token::Word(word) => word,
            Token::Group(..) => "",
        }
    }

    /// Empty for a word.
    pub fn inner(&self) -> &[Token] {
        match self {
            Token::Word(_) => &[],
            Token::Group(_, inner) => inner,
        }
    }

    pub fn is_block(&self) -> bool {
        matches!(self, Token::Group('{', _))
    }
}

/// Drops comments.
pub fn parse(text: &str) -> Vec<Token> {
    let chars: Vec<char> = text.chars().collect();
    let (mut outer, mut tokens, mut at) = (vec![], vec![], 0);
    while at < chars.len() {
        let literal_end = comment_or_literal_end(&chars, at).min(chars.len());
        let end = match chars[at..] {
            _ if literal_end > at => literal_end,
            [':', ':', ..] | ['-' | '=', '>', ..] => at + 2,
            _ => at + chars[at..].iter().take_while(|c| is_word(**c)).count().max(1),
        };
        match chars[at] {
            '/' if literal_end > at => {}
            open @ ('(' | '[' | '{') => outer.push((open, std::mem::take(&mut tokens))),
            ')' | ']' | '}' => {
                let (open, before) = outer.pop().expect("brackets are balanced");
                let inner = std::mem::replace(&mut tokens, before);
                tokens.push(Token::Group(open, inner));
            }
            first if first.is_whitespace() => {}
            _ => tokens.push(Token::Word(chars[at..end].iter().collect())),
        }
        at = end;
    }
    tokens
}

pub fn contains(tokens: &[Token], word: &str) -> bool {
    tokens.iter().any(|token| token.word() == word || contains(token.inner(), word))
}

/// Drops visibility, trailing commas, and the attributes that do not affect a stored form.
pub fn simplify(mut tokens: &[Token]) -> Vec<Token> {
    let affects_form = |attribute: &[Token]| {
        attribute.first().is_some_and(|name| ["serde", "repr", "default", "cfg", "cfg_attr"].contains(&name.word()))
    };
    let is_scope =
        |inner: &[Token]| inner.first().is_some_and(|first| ["crate", "super", "in"].contains(&first.word()));
    let mut kept = vec![];
    loop {
        tokens = match tokens {
            [] => return kept,
            [last] if last.word() == "," => &[],
            [hash, Token::Group('[', inner), rest @ ..] if hash.word() == "#" && !affects_form(inner) => rest,
            [word, Token::Group('(', inner), rest @ ..] if word.word() == "pub" && is_scope(inner) => rest,
            [word, rest @ ..] if word.word() == "pub" => rest,
            [Token::Group(open, inner), rest @ ..] => {
                kept.push(Token::Group(*open, simplify(inner)));
                rest
            }
            [word, rest @ ..] => {
                kept.push(word.clone());
                rest
            }
        };
    }
}

/// Splits at the commas that are outside of generic arguments.
pub fn split_commas(tokens: &[Token]) -> Vec<&[Token]> {
    let mut depth = 0usize;
    let is_separator = |token: &Token| {
        match token.word() {
            "<" => depth += 1,
            ">" => depth = depth.saturating_sub(1),
            _ => {}
        }
        token.word() == "," && depth == 0
    };
    tokens.split(is_separator).filter(|part| !part.is_empty()).collect()
}

/// One line, without module paths.
pub fn text(tokens: &[Token]) -> String {
    let (mut line, mut rest) = (String::new(), tokens);
    while let [token, after @ ..] = rest {
        rest = after;
        if token.word().starts_with(char::is_lowercase) && after.len() > 1 && after[0].word() == "::" {
            rest = &after[1..];
            continue;
        }
        let next = match token {
            Token::Word(word) => word.replace("super::", "").replace("crate::", "").replace('\n', " "),
            Token::Group('(', inner) => format!("({})", text(inner)),
            Token::Group('[', inner) => format!("[{}]", text(inner)),
            Token::Group(_, inner) => format!("{{ {} }}", text(inner)),
        };
        let ends_word = line.ends_with(|c| is_word(c) || "]>".contains(c));
        let follows_separator = line.ends_with([',', ';', '=', ':']) && !line.ends_with("::");
        let is_spaced = next.starts_with(['{', '=']) || (ends_word && next.starts_with(is_word));
        if !line.is_empty() && (follows_separator || is_spaced) {
            line.push(' ');
        }
        line += &next;
    }
    line
}
