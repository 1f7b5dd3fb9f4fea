//! Follows the names in definitions through the workspace.
//!
//! Imports are resolved by crate and by the similarity of paths, so that re-exports need no tracking. If a name remains
//! ambiguous, all candidates are followed.

use super::items::{File, Item};
use crate::source::{ItemPath, Source};
use std::collections::{BTreeMap, BTreeSet};

/// A file's path, and the index of an item in it.
pub type ItemId<'a> = (&'a str, usize);

#[derive(Default)]
pub struct Workspace {
    /// By path: the crate's name as in Rust paths, and the file.
    files: BTreeMap<String, (String, File)>,
}

impl Workspace {
    pub fn add(&mut self, crate_name: &str, path: &str, source: &str) {
        self.files.insert(path.into(), (crate_name.replace('-', "_"), File::parse(&Source::new(path, source))));
    }

    pub fn item(&self, (path, index): ItemId) -> &Item {
        &self.files[path].1.items[index]
    }

    /// The items of the files whose paths begin with `prefix`.
    pub fn items(&self, prefix: &str) -> impl Iterator<Item = (ItemId<'_>, &Item)> {
        let files = self.files.iter().filter(move |(path, _)| path.starts_with(prefix));
        files.flat_map(|(path, (_, file))| (0..).zip(&file.items).map(|(index, item)| ((path.as_str(), index), item)))
    }

    /// The items of this name in a file: a definition and its `impl`s.
    pub fn named(&self, path: &str, name: &str) -> Vec<ItemId<'_>> {
        self.items(path).filter(|(_, item)| item.name == name).map(|(id, _)| id).collect()
    }

    /// The roots, and all that they refer to, directly or not.
    pub fn reachable<'a>(&'a self, mut pending: Vec<ItemId<'a>>) -> BTreeSet<ItemId<'a>> {
        let (mut seen, mut resolved) = (BTreeSet::new(), BTreeSet::new());
        while let Some(id) = pending.pop() {
            if seen.insert(id) {
                let new = self.item(id).references.iter().filter(|reference| resolved.insert((id.0, *reference)));
                pending.extend(new.flat_map(|reference| self.resolve(id.0, reference)));
            }
        }
        seen
    }

    /// The definitions in the order of their names, each followed by an empty line.
    pub fn listing(&self, ids: &BTreeSet<ItemId>) -> String {
        let items = ids.iter().map(|id| self.item(*id));
        let sorted: BTreeSet<_> = items.map(|item| (&item.name, item.is_impl, &item.text)).collect();
        sorted.into_iter().map(|(_, _, text)| format!("{text}\n")).collect()
    }

    fn resolve(&self, from: &str, reference: &ItemPath) -> Vec<ItemId<'_>> {
        let imports = |name: &str| {
            let all = self.files[from].1.imports.iter();
            all.filter(|(imported, _)| imported == name).map(|(_, path)| path.as_slice()).collect::<Vec<_>>()
        };
        let (first, rest) = reference.split_first().expect("a path has a segment");
        if let [imported, ..] = imports(first)[..] {
            return self.find(from, &[imported, rest].concat());
        }
        if !rest.is_empty() {
            return self.find(from, reference);
        }
        let local = self.named(from, first);
        if !local.is_empty() {
            return local;
        }
        let globs = imports("*").into_iter().map(|glob| [glob, reference].concat());
        globs.flat_map(|path| self.find(from, &path)).collect()
    }

    /// Empty if the path leads out of the workspace.
    fn find(&self, from: &str, path: &[String]) -> Vec<ItemId<'_>> {
        let (own, first, name) = (&self.files[from].0, &path[0], &path[path.len() - 1]);
        let has_segment = |file: &str, segment: &str| file.split(['/', '.']).any(|part| part == segment);
        let is_own = ["crate", "super", "self"].contains(&first.as_str())
            || self.files.iter().any(|(file, (of, _))| of == own && has_segment(file, first));
        let wanted = if is_own { own } else { first };
        let defines = |file: &File| file.items.iter().any(|item| item.name == *name && !item.is_impl);
        let defining = || self.files.iter().filter(|(_, (_, file))| defines(file));
        let mut candidates: Vec<_> = defining().filter(|(_, (of, _))| of == wanted).map(|(file, _)| file).collect();
        if candidates.is_empty() && (is_own || first.starts_with("levee_")) {
            // It may be re-exported from another crate, but only that of the shared types has such re-exports.
            candidates = defining().filter(|(_, (of, _))| of == "levee_proto").map(|(file, _)| file).collect();
        }
        let score = |file: &str| path.iter().filter(|segment| has_segment(file, segment)).count();
        let best = candidates.iter().map(|file| score(file)).max();
        candidates
            .into_iter()
            .filter(|file| Some(score(file)) == best)
            .flat_map(|file| self.named(file, name))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = r#"
        use crate::parts::{Part, Other as Renamed};
        use levee_b::api::*;
        /// A comment.
        #[derive(Clone, Serialize)]
        #[serde(deny_unknown_fields)]
        pub struct Root {
            pub(crate) parts: std::collections::BTreeMap<Id, Part>,
            #[serde(default = "one")]
            other: Renamed,
        }
        fn one() -> u8 { 1 }"#;
    const PARTS: &str = "pub enum Part { Other { bytes: [u8; LEN] }, Unused } const LEN: usize = 4;
        pub struct Other(u8); struct Unused;";
    const API: &str = "macro_rules! id { ($name:ident, $raw:ty) => { pub struct $name(pub $raw); }; } id!(Id, u64);";

    fn listing(change: impl Fn(&str) -> String) -> String {
        let mut workspace = Workspace::default();
        workspace.add("levee-a", "a/src/root.rs", &change(ROOT));
        workspace.add("levee-a", "a/src/parts.rs", &change(PARTS));
        workspace.add("levee-a", "a/src/unrelated.rs", "struct Part(Unrelated);");
        workspace.add("levee-b", "b/src/api.rs", &change(API));
        workspace.listing(&workspace.reachable(workspace.named("a/src/root.rs", "Root")))
    }

    #[test]
    fn a_listing_has_only_what_the_root_refers_to() {
        let expected = r#"struct$name($raw); =
    Id
    u64

const LEN: usize = 4;

struct Other(u8);

enum Part
    Other { bytes: [u8; LEN] }
    Unused

#[serde(deny_unknown_fields)] struct Root
    parts: BTreeMap<Id, Part>
    #[serde(default = "one")] other: Renamed

fn one()-> u8 { 1 }

"#;
        assert_eq!(listing(str::to_string), expected);
    }

    #[test]
    fn a_listing_changes_only_with_the_stored_form() {
        let changes = |from: &str, to: &str| listing(|text| text.replace(from, to)) != listing(str::to_string);
        assert!(changes("LEN] }", "LEN], more: Option<u8> }"));
        assert!(changes("Id, u64", "Id, u32"));
        assert!(changes("= 4", "= 8"));
        assert!(changes("{ 1 }", "{ 2 }"));
        assert!(changes("#[serde(deny_unknown_fields)]", ""));
        assert!(!changes("A comment", "Another comment"));
        assert!(!changes("pub(crate) ", ""));
        assert!(!changes("std::collections::", ""));
        assert!(!changes("Clone, ", ""));
    }
}
