//! The definitions in a source file: types, constants, and the code that decides a type's stored form.

use super::tokens::{self, Token, contains, simplify, split_commas, text};
use std::collections::BTreeMap;

const KEYWORDS: &[&str] = &["struct", "enum", "union", "type", "fn", "mod", "impl", "use", "static", "const"];
/// Implementations of these belong to a type's definition. `Default` supplies the value of a missing field.
const FORM_TRAITS: &[&str] = &["Serialize", "Deserialize", "Default"];
/// serde attributes whose value names a type or a function.
const NAMING_ATTRIBUTES: &[&str] = &["default", "from", "try_from", "into", "serialize_with", "deserialize_with"];

/// Segments of a Rust path.
pub type ItemPath = Vec<String>;

#[derive(Default)]
pub struct File {
    pub items: Vec<Item>,
    /// By the imported name, which is `*` for a glob.
    pub imports: Vec<(String, ItemPath)>,
}

pub struct Item {
    /// Of an `impl`: the name of its type.
    pub name: String,
    pub is_impl: bool,
    pub derives_serialize: bool,
    /// It derives a trait of zerocopy, so its memory layout is its stored form.
    pub is_binary: bool,
    /// Normalized: a head line, then one indented line for each field or variant.
    pub text: String,
    pub references: Vec<ItemPath>,
}

impl File {
    pub fn parse(source: &str) -> File {
        let (all, mut file, mut templates) = (tokens::parse(source), File::default(), BTreeMap::new());
        let mut rest = all.as_slice();
        while !rest.is_empty() {
            let item;
            (item, rest) = split_item(rest);
            let (attributes, code) = split_attributes(item);
            if text(attributes).contains("#[cfg(test)]") {
                continue;
            }
            match code {
                [keyword, _, name, rules] if keyword.word() == "macro_rules" => {
                    let first = split_item(rules.inner().get(2).map_or(&[], Token::inner)).0;
                    if matches!(keyword_of(first), Some((_, "struct" | "enum"))) {
                        templates.insert(name.word(), first);
                    }
                }
                [name, bang, arguments, ..] if bang.word() == "!" => {
                    file.items.extend(templates.get(name.word()).and_then(|template| from_macro(template, arguments)));
                }
                _ => match keyword_of(code) {
                    Some((at, "use")) => file.import(&code[at + 1..code.len() - 1], &[]),
                    _ => file.items.extend(definition(item)),
                },
            }
        }
        file
    }

    fn import(&mut self, tree: &[Token], prefix: &[String]) {
        let mut path = prefix.to_vec();
        for (at, token) in tree.iter().enumerate() {
            match token.word() {
                "" => return split_commas(token.inner()).into_iter().for_each(|branch| self.import(branch, &path)),
                "as" => return self.imports.push((tree[at + 1].word().into(), path)),
                "::" => {}
                "self" if !path.is_empty() => {}
                segment => path.push(segment.into()),
            }
        }
        self.imports.push((path.last().cloned().unwrap_or_default(), path));
    }
}

fn split_item(tokens: &[Token]) -> (&[Token], &[Token]) {
    let end = |accepts_block: bool| {
        let last = tokens.iter().position(|token| token.word() == ";" || (accepts_block && token.is_block()));
        last.map_or(tokens.len(), |at| at + 1)
    };
    let needs_semicolon = matches!(keyword_of(&tokens[..end(true)]), Some((_, "use" | "const" | "static")));
    tokens.split_at(end(!needs_semicolon))
}

fn split_attributes(item: &[Token]) -> (&[Token], &[Token]) {
    let is_attribute = |token: &&Token| ["#", "!"].contains(&token.word()) || matches!(token, Token::Group('[', _));
    item.split_at(item.iter().take_while(is_attribute).count())
}

/// The keyword that says what an item is, and its position.
fn keyword_of(item: &[Token]) -> Option<(usize, &str)> {
    let is_const_fn =
        |at: usize| item[at].word() == "const" && item.get(at + 1).is_some_and(|next| next.word() == "fn");
    let at = (0..item.len()).find(|at| KEYWORDS.contains(&item[*at].word()) && !is_const_fn(*at))?;
    Some((at, item[at].word()))
}

fn definition(item: &[Token]) -> Option<Item> {
    let simple = simplify(item);
    let (at, keyword) = keyword_of(&simple)?;
    let name = match keyword {
        "impl" => {
            let (before, after) = simple.split_at(simple.iter().position(|token| token.word() == "for")?);
            before.iter().find(|token| FORM_TRAITS.contains(&token.word()))?;
            after.iter().map(Token::word).find(|word| is_type_name(word))?
        }
        _ => simple.get(at + 1)?.word(),
    };
    let (head, members) = match simple.split_last()? {
        (body, head) if body.is_block() && ["struct", "enum"].contains(&keyword) => (head, split_commas(body.inner())),
        (body, head) if body.is_block() && keyword == "mod" => {
            (head, body.inner().split_inclusive(|token| token.word() == ";").collect())
        }
        (_, _) if keyword == "mod" => return None,
        _ => (simple.as_slice(), vec![]),
    };
    Some(Item::new(name, keyword, item, head, &members))
}

/// A type that a macro of the same file defines. `template` is the macro's `struct` or `enum`.
fn from_macro(template: &[Token], arguments: &Token) -> Option<Item> {
    let (mut head, arguments) = (simplify(template), simplify(arguments.inner()));
    let (at, keyword) = keyword_of(template)?;
    let name = match template[at + 1].word() {
        "$" => arguments.iter().map(Token::word).find(|word| is_type_name(word))?,
        name => name,
    };
    let (before, body) = match arguments.split_last()? {
        (body, before) if body.is_block() => (before, body.inner()),
        _ => (&[][..], arguments.as_slice()),
    };
    head.push(Token::Word("=".into()));
    head.extend_from_slice(before);
    Some(Item::new(name, keyword, template, &head, &split_commas(body)))
}

impl Item {
    fn new(name: &str, keyword: &str, source: &[Token], head: &[Token], members: &[&[Token]]) -> Item {
        let derives = |name| ["struct", "enum"].contains(&keyword) && contains(source, name);
        let (mut lines, mut references) = (text(head) + "\n", vec![]);
        collect_references(head, &mut references);
        members.iter().for_each(|member| lines += &format!("    {}\n", text(member)));
        // A listed module has only numeric codes.
        for member in members.iter().filter(|_| keyword != "mod") {
            // The name of a variant refers to nothing.
            let (attributes, code) = split_attributes(member);
            collect_references(attributes, &mut references);
            collect_references(&code[usize::from(keyword == "enum")..], &mut references);
        }
        Item {
            name: name.into(),
            is_impl: keyword == "impl",
            derives_serialize: derives("Serialize"),
            is_binary: derives("IntoBytes") || derives("FromBytes"),
            text: lines,
            references,
        }
    }
}

/// Also true for constants.
fn is_type_name(word: &str) -> bool {
    word.starts_with(char::is_uppercase)
}

fn collect_references(tokens: &[Token], found: &mut Vec<ItemPath>) {
    let mut path = ItemPath::new();
    for (at, token) in tokens.iter().enumerate() {
        let before = |distance: usize| at.checked_sub(distance).map_or("", |at| tokens[at].word());
        let word = token.word();
        collect_references(token.inner(), found);
        if word.starts_with('"') && before(1) == "=" && NAMING_ATTRIBUTES.contains(&before(2)) {
            let named = tokens::parse(word.trim_matches('"'));
            collect_references(&named, found);
            found.push(named.iter().map(Token::word).filter(|word| *word != "::").map(String::from).collect());
        } else if word != "::" {
            if before(1) != "::" {
                path.clear();
            }
            // In `Type::CONSTANT` and `Enum::Variant`, only the first name is an item.
            let is_member = path.iter().any(|segment| is_type_name(segment));
            path.push(word.into());
            if is_type_name(word) && !is_member {
                found.push(path.clone());
            }
        }
    }
}
