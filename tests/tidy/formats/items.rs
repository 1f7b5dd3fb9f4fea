//! The definitions in a source file: types, constants, and the code that decides a type's stored form.

use super::tokens::{simplify, text};
use crate::source::{ItemPath, Source, attributes_and_name, imports, inner, is_block, lex, paths, word};
use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens;
use std::collections::BTreeMap;

/// Implementations of these belong to a type's definition. `Default` supplies the value of a missing field.
const FORM_TRAITS: &[&str] = &["Serialize", "Deserialize", "Default"];
/// serde attributes whose value names a type or a function.
const NAMING_ATTRIBUTES: &[&str] = &["default", "from", "try_from", "into", "serialize_with", "deserialize_with"];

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
    pub fn parse(source: &Source) -> File {
        let (mut file, mut templates) = (File::default(), BTreeMap::new());
        for item in source.items() {
            match item {
                syn::Item::Use(item) => file.imports.extend(imports(&item.tree, &[])),
                syn::Item::Macro(syn::ItemMacro { ident: Some(name), mac, .. }) => {
                    templates.insert(name, first_expanded_item(mac.tokens));
                }
                syn::Item::Macro(syn::ItemMacro { mac, .. }) => {
                    let template = mac.path.get_ident().and_then(|name| templates.get(name));
                    file.items.extend(template.and_then(|template| from_macro(template, mac.tokens)));
                }
                item => file.items.extend(definition(&item)),
            }
        }
        file
    }
}

fn definition(item: &syn::Item) -> Option<Item> {
    fn each(members: impl IntoIterator<Item: ToTokens>) -> Option<Vec<Vec<TokenTree>>> {
        Some(members.into_iter().map(|member| simplify(member.into_token_stream())).collect())
    }
    let mut name = attributes_and_name(item).1.map(ToString::to_string);
    let (keyword, members) = match item {
        syn::Item::Struct(syn::ItemStruct { fields: syn::Fields::Named(fields), .. }) => {
            ("struct", each(&fields.named))
        }
        syn::Item::Struct(_) => ("struct", None),
        syn::Item::Enum(item) => ("enum", each(&item.variants)),
        syn::Item::Mod(item) => ("mod", each(&item.content.as_ref()?.1)),
        syn::Item::Impl(item) => {
            item.trait_.as_ref()?.0.segments.last().filter(|last| FORM_TRAITS.iter().any(|name| last.ident == name))?;
            name = first_type_name(item.self_ty.to_token_stream());
            ("impl", None)
        }
        syn::Item::Trait(_) => return None,
        _ => ("", None),
    };
    let mut head = simplify(item.to_token_stream());
    head.pop_if(|_| members.is_some());
    Some(Item::new(name?, keyword, item.to_token_stream(), head, members.unwrap_or_default()))
}

/// The first item in the first rule of a `macro_rules!`.
fn first_expanded_item(rules: TokenStream) -> Vec<TokenTree> {
    let body = Vec::from_iter(rules.into_iter().filter_map(|token| inner(&token)).nth(1).unwrap_or_default());
    body.split_inclusive(|token| word(token) == ";" || is_block(token)).next().unwrap_or_default().to_vec()
}

/// A type that a macro of the same file defines, if `template` is a `struct` or an `enum`.
fn from_macro(template: &[TokenTree], arguments: TokenStream) -> Option<Item> {
    let at = template.iter().position(|token| ["struct", "enum"].contains(&word(token).as_str()))?;
    let (mut head, mut body) = (simplify(template.to_vec()), simplify(arguments));
    let name = Some(word(&template[at + 1])).filter(|name| name != "$").or_else(|| first_type_name(body.clone()))?;
    head.extend(lex("="));
    if let Some(block) = body.pop_if(|last| is_block(last)) {
        head.append(&mut body);
        body.extend(inner(&block)?);
    }
    let mut depth = 0usize;
    let is_separator = |token: &TokenTree| {
        depth = (depth + usize::from(word(token) == "<")).saturating_sub(usize::from(word(token) == ">"));
        word(token) == "," && depth == 0
    };
    let members = body.split(is_separator).filter(|member| !member.is_empty()).map(Vec::from).collect();
    Some(Item::new(name, &word(&template[at]), template.iter().cloned().collect(), head, members))
}

impl Item {
    fn new(
        name: String,
        keyword: &str,
        source: TokenStream,
        head: Vec<TokenTree>,
        members: Vec<Vec<TokenTree>>,
    ) -> Item {
        let mentioned = if ["struct", "enum"].contains(&keyword) { paths(source) } else { vec![] };
        let derives = |name: &str| mentioned.iter().any(|(_, path)| path.iter().any(|segment| segment == name));
        let (mut lines, mut references) = (text(head.clone()) + "\n", references_in(TokenStream::from_iter(head)));
        for mut member in members {
            lines += &format!("    {}\n", text(member.clone()));
            // The name of a variant refers to nothing.
            let after_attributes = member.iter().position(|token| !["#", ""].contains(&word(token).as_str()));
            if let Some(at) = after_attributes.filter(|_| keyword == "enum") {
                member.remove(at);
            }
            // A listed module has only numeric codes.
            if keyword != "mod" {
                references.extend(references_in(TokenStream::from_iter(member)));
            }
        }
        Item {
            name,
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

fn first_type_name(tokens: impl IntoIterator<Item = TokenTree>) -> Option<String> {
    tokens.into_iter().map(|token| word(&token)).find(|word| is_type_name(word))
}

fn references_in(tokens: TokenStream) -> Vec<ItemPath> {
    let mut found = vec![];
    for (before, path) in paths(tokens) {
        if path[0].starts_with('"') && before.strip_suffix('=').is_some_and(|key| NAMING_ATTRIBUTES.contains(&key)) {
            let named = lex(path[0].trim_matches('"'));
            found.extend(paths(named.clone()).into_iter().map(|(_, path)| path).chain(references_in(named)));
        } else if !before.ends_with("::") {
            // In `Type::CONSTANT` and `Enum::Variant`, only the first name is an item.
            found.extend(path.iter().position(|segment| is_type_name(segment)).map(|at| path[..=at].to_vec()));
        }
    }
    found
}
