//! The files of the tree, and the tokens and syntax of those in Rust.
//!
//! `syn` does not parse the arguments and bodies of macros. Rules that also apply there work on tokens.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use std::path::Path;
use syn::{Attribute, Ident, Item, UseTree};

/// Segments of a Rust path.
pub type ItemPath = Vec<String>;

pub struct Source {
    /// From the workspace's root, with `/`.
    pub path: String,
    pub text: String,
}

/// The sources below `folder`, without those below any of `nested`.
pub fn under(root: &Path, folder: &str, nested: &[&str]) -> Vec<Source> {
    files(root, folder, nested, ".rs").into_iter().map(|(path, text)| Source { path, text }).collect()
}

/// Paths and texts of the files below `folder` whose names end like that, without those below any of `nested`.
pub fn files(root: &Path, folder: &str, nested: &[&str], ending: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut pending = vec![root.join(folder)];
    while let Some(dir) = pending.pop() {
        // Others may be at work in the tree: what has gone meanwhile is not there.
        let Ok(entries) = std::fs::read_dir(&dir) else { continue };
        for path in entries.flatten().map(|entry| entry.path()) {
            let name = path.strip_prefix(root).expect("below the root").to_string_lossy().into_owned();
            if path.is_dir() {
                let below = nested.iter().any(|other| *other == name && other.starts_with(folder));
                let is_ours = |name: &str| !["target", "generated"].contains(&name) && !name.starts_with('.');
                let ours = path.file_name().is_some_and(|name| is_ours(&name.to_string_lossy()));
                if !below && ours {
                    pending.push(path);
                }
            } else if name.ends_with(ending)
                && let Ok(text) = std::fs::read_to_string(&path)
            {
                found.push((name, text));
            }
        }
    }
    found.sort();
    found
}

/// Numbers of the lines with more than `width` characters. Rows of a Markdown table cannot be broken.
pub fn long_lines(text: &str, width: usize) -> Vec<usize> {
    let is_long = |line: &str| line.chars().count() > width && !line.starts_with('|');
    let long = text.lines().enumerate().filter(|(_, line)| is_long(line));
    long.map(|(index, _)| index + 1).collect()
}

impl Source {
    pub fn new(path: impl Into<String>, text: &str) -> Source {
        Source { path: path.into(), text: text.into() }
    }

    pub fn line_count(&self) -> usize {
        self.text.lines().count()
    }

    /// The top-level items, except those with `#[cfg(test)]`.
    pub fn items(&self) -> Vec<Item> {
        let file = syn::parse_file(&self.text).unwrap_or_else(|e| panic!("{}: {e}", self.path));
        file.items.into_iter().filter(|item| !is_test_only(attributes_and_name(item).0)).collect()
    }

    /// Numbers of the lines with this identifier or path, outside of comments and literals.
    pub fn lines_with(&self, name: &str) -> Vec<usize> {
        // Most files need no parsing.
        if !self.text.contains(name) {
            return Vec::new();
        }
        let wanted: Vec<String> = lex(name).into_iter().map(|token| word(&token)).collect();
        let sequences = self.sequences();
        let windows = sequences.iter().flat_map(|tokens| tokens.windows(wanted.len()));
        let found = windows.filter(|window| window.iter().zip(&wanted).all(|(token, wanted)| word(token) == *wanted));
        found.map(|window| window[0].span().start().line).collect()
    }

    /// Every function with a body: name, first line, number of lines.
    pub fn functions(&self) -> Vec<(String, usize, usize)> {
        let function = |tokens: &[TokenTree]| match tokens {
            [TokenTree::Ident(keyword), TokenTree::Ident(name), rest @ ..] if keyword == "fn" => {
                let body = rest.iter().take_while(|token| word(token) != ";").find(|token| is_block(token))?;
                let first = keyword.span().start().line;
                Some((name.to_string(), first, body.span().end().line - first + 1))
            }
            _ => None,
        };
        self.sequences().iter().flat_map(|tokens| (0..tokens.len()).filter_map(|at| function(&tokens[at..]))).collect()
    }

    /// The top-level tokens, and those inside each pair of brackets.
    fn sequences(&self) -> Vec<Vec<TokenTree>> {
        let (mut found, mut pending) =
            (vec![], vec![self.text.parse().unwrap_or_else(|e| panic!("{}: {e}", self.path))]);
        while let Some(stream) = pending.pop() {
            let tokens = Vec::from_iter::<TokenStream>(stream);
            pending.extend(tokens.iter().filter_map(inner));
            found.push(tokens);
        }
        found
    }
}

pub fn lex(code: &str) -> TokenStream {
    code.parse().unwrap_or_else(|e| panic!("{code}: {e}"))
}

/// Empty for a group.
pub fn word(token: &TokenTree) -> String {
    if let TokenTree::Group(_) = token { String::new() } else { token.to_string() }
}

pub fn inner(token: &TokenTree) -> Option<TokenStream> {
    if let TokenTree::Group(group) = token { Some(group.stream()) } else { None }
}

pub fn is_block(token: &TokenTree) -> bool {
    matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace)
}

/// Each path and literal, after the word and punctuation that directly precede it, such as `struct` or `self.`.
pub fn paths(tokens: TokenStream) -> Vec<(String, ItemPath)> {
    let (mut found, mut before) = (Vec::<(String, ItemPath)>::new(), String::new());
    for token in tokens {
        match &token {
            TokenTree::Punct(punct) => before.push(punct.as_char()),
            TokenTree::Group(group) => {
                found.extend(paths(group.stream()));
                before.clear();
            }
            name => match (found.last_mut(), std::mem::replace(&mut before, name.to_string())) {
                (Some((_, path)), text) if text.strip_suffix("::") == path.last().map(String::as_str) => {
                    path.push(name.to_string());
                }
                (_, text) => found.push((text, vec![name.to_string()])),
            },
        }
    }
    found
}

/// The names that a `use` tree imports, each with its path. The name of a glob is `*`, and its path is the module's.
pub fn imports(tree: &UseTree, prefix: &[String]) -> Vec<(String, ItemPath)> {
    let path = |last: &Ident| match last == "self" && !prefix.is_empty() {
        true => prefix.to_vec(),
        false => [prefix, &[last.to_string()]].concat(),
    };
    match tree {
        UseTree::Path(tree) => imports(&tree.tree, &path(&tree.ident)),
        UseTree::Name(leaf) => vec![(path(&leaf.ident).pop().expect("a path has a segment"), path(&leaf.ident))],
        UseTree::Rename(leaf) => vec![(leaf.rename.to_string(), path(&leaf.ident))],
        UseTree::Glob(_) => vec![("*".into(), prefix.to_vec())],
        UseTree::Group(group) => group.items.iter().flat_map(|tree| imports(tree, prefix)).collect(),
    }
}

pub fn attributes_and_name(item: &Item) -> (&[Attribute], Option<&Ident>) {
    match item {
        Item::Const(syn::ItemConst { attrs, ident, .. })
        | Item::Enum(syn::ItemEnum { attrs, ident, .. })
        | Item::Fn(syn::ItemFn { attrs, sig: syn::Signature { ident, .. }, .. })
        | Item::Mod(syn::ItemMod { attrs, ident, .. })
        | Item::Static(syn::ItemStatic { attrs, ident, .. })
        | Item::Struct(syn::ItemStruct { attrs, ident, .. })
        | Item::Trait(syn::ItemTrait { attrs, ident, .. })
        | Item::Type(syn::ItemType { attrs, ident, .. })
        | Item::Union(syn::ItemUnion { attrs, ident, .. }) => (attrs, Some(ident)),
        Item::Impl(syn::ItemImpl { attrs, .. })
        | Item::Macro(syn::ItemMacro { attrs, .. })
        | Item::Use(syn::ItemUse { attrs, .. }) => (attrs, None),
        _ => (&[], None),
    }
}

pub fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|it| it.path().is_ident("cfg") && it.parse_args::<Ident>().is_ok_and(|name| name == "test"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(text: &str) -> Source {
        Source::new("x.rs", text)
    }

    #[test]
    fn comments_and_literals_do_not_count() {
        let text = "// unsafe\n/* unsafe /* { */ unsafe */ let a = \"unsafe \\\" {\";\nlet b = r#\"unsafe \" {\"#; \
                    'x: loop {}\n\
                    let c = ['{', '\\'', '\\u{7b}', b'{']; let l: &'static str = \"\"; unsafe_code();\nunsafe {}\n";
        assert_eq!(source(text).lines_with("unsafe"), [5]);
    }

    #[test]
    fn functions_are_measured() {
        let text = "trait T {\n    fn no_body(&self, a: [u8; 2]);\n    fn short() {}\n}\n\
                    fn long(\n    a: fn(u8),\n) {\n    if a {\n    }\n}\n";
        let mut functions = source(text).functions();
        functions.sort();
        assert_eq!(functions, [("long".to_string(), 5, 6), ("short".to_string(), 3, 1)]);
        for text in ["proptest! { fn f(a in 0..1) {\n} }", "fn f(A { a }: A) {\n}"] {
            assert_eq!(source(text).functions(), [("f".to_string(), 1, 2)], "{text}");
        }
    }

    #[test]
    fn words_are_whole() {
        let code = source("use std::time::Instant;\nstruct Instantly;\nm!(std::thread::spawn, thread);");
        assert_eq!((code.lines_with("Instant"), code.lines_with("std::thread")), (vec![1], vec![3]));
    }
}
