//! Which files of a crate use what others define, read from `use` declarations and from paths in the code.
//!
//! A name counts where it is defined, not where it is exported again: a module that only exports what its parts define
//! uses none of them. Tests may use everything and are left out.

use crate::source::{self, ItemPath as Path, Source, attributes_and_name, is_test_only};
use std::collections::{BTreeMap, BTreeSet};
use syn::visit::{self, Visit};

/// One file needs another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Use {
    pub from: String,
    pub to: String,
    /// One of the names that `from` takes out of `to`.
    pub name: String,
}

/// Where which name was looked up, and whether that was the end of a path: exports may lead in a circle, too.
type Seen = BTreeSet<(Path, String, bool)>;

/// What a file with a module of its own says.
#[derive(Default)]
struct Module {
    file: String,
    defined: BTreeSet<String>,
    /// Names that `use` brings in, where from, and whether that is also an export.
    imported: BTreeMap<String, (Path, bool)>,
    /// `use path::*`.
    globs: Vec<Path>,
    /// Names and paths in the code, as they are written.
    mentioned: BTreeSet<Path>,
}

/// All uses between files below `root`, the folder with the crate's `lib.rs` or `main.rs`.
pub fn between(sources: &[Source], root: &str) -> Vec<Use> {
    let is_library = sources.iter().any(|source| source.path == format!("{root}/lib.rs"));
    let mut modules = Modules::default();
    for source in sources {
        let Some(name) = source.path.strip_prefix(root).and_then(|path| path.strip_prefix('/')) else { continue };
        if !(is_test(name) || is_library && name == "main.rs") {
            let mut module = Module { file: source.path.clone(), ..Module::default() };
            source.items().iter().for_each(|item| module.visit_item(item));
            modules.0.insert(place(name), module);
        }
    }
    let mut uses: Vec<Use> = modules.0.keys().flat_map(|place| modules.uses_of(place)).collect();
    uses.sort();
    uses.dedup_by(|a, b| (&a.from, &a.to) == (&b.from, &b.to));
    uses
}

fn is_test(name: &str) -> bool {
    name.split('/').any(|part| part == "tests" || part == "tests.rs" || part.ends_with("_tests.rs"))
}

/// The module that a file is, from the crate's root on.
fn place(name: &str) -> Path {
    let mut parts: Path = name.trim_end_matches(".rs").split('/').map(String::from).collect();
    parts.pop_if(|last| ["mod", "lib", "main"].contains(&last.as_str()));
    parts
}

/// The crate's modules by their places.
#[derive(Default)]
struct Modules(BTreeMap<Path, Module>);

impl Modules {
    fn uses_of(&self, place: &Path) -> Vec<Use> {
        let module = &self.0[place];
        let unmentioned = |name: &String| !module.mentioned.iter().any(|path| path[0] == *name);
        // An import that the code does not name is a trait, unless it is there for others.
        let traits = module.imported.iter().filter(|(name, (_, exported))| !exported && unmentioned(name));
        let paths = module.mentioned.iter().chain(traits.map(|(_, (path, _))| path));
        let used = paths.filter_map(|path| Some((self.resolve(place, path, &mut Seen::new())?, path.join("::"))));
        let elsewhere = used.filter(|(owner, _)| *owner != place);
        let file = |place: &Path| self.0[place].file.clone();
        elsewhere.map(|(owner, name)| Use { from: file(place), to: file(owner), name }).collect()
    }

    /// The module that defines what a path, written in the module at `place`, leads to. `None` if that is a module
    /// itself, or in another crate.
    fn resolve(&self, place: &Path, path: &[String], seen: &mut Seen) -> Option<&Path> {
        let (first, rest) = path.split_first()?;
        match first.as_str() {
            "crate" => self.descend(&Path::new(), rest, seen),
            "self" => self.descend(place, rest, seen),
            "super" => self.descend(&place[..place.len().checked_sub(1)?].to_vec(), rest, seen),
            _ => self.descend(place, path, seen),
        }
    }

    /// Goes on from the module at `place`.
    fn descend(&self, place: &Path, path: &[String], seen: &mut Seen) -> Option<&Path> {
        let (here, module) = self.0.get_key_value(place)?;
        let (name, rest) = path.split_first()?;
        if name == "super" {
            return self.resolve(place, path, seen);
        }
        if !seen.insert((place.clone(), name.clone(), rest.is_empty())) {
            return None;
        }
        let below = [place.as_slice(), std::slice::from_ref(name)].concat();
        let imported = module.imported.get(name);
        // A function may be called like the module that it is in.
        if self.0.contains_key(&below) && (imported.is_none() || !rest.is_empty()) {
            return self.descend(&below, rest, seen);
        }
        if let Some((target, _)) = imported {
            return self.resolve(place, &[target, rest].concat(), seen);
        }
        if module.defined.contains(name) {
            return Some(here);
        }
        let through = |glob: &Path| self.resolve(place, &[glob, path].concat(), seen);
        module.globs.iter().find_map(through)
    }
}

impl Visit<'_> for Module {
    fn visit_item(&mut self, item: &syn::Item) {
        let (attributes, name) = attributes_and_name(item);
        if !is_test_only(attributes) {
            self.defined.extend(name.map(ToString::to_string));
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, method: &syn::ImplItemFn) {
        if !is_test_only(&method.attrs) {
            visit::visit_impl_item_fn(self, method);
        }
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        for (name, path) in source::imports(&item.tree, &[]) {
            match name.as_str() {
                "*" => self.globs.push(path),
                _ => drop(self.imported.insert(name, (path, !matches!(item.vis, syn::Visibility::Inherited)))),
            }
        }
    }

    fn visit_path(&mut self, path: &syn::Path) {
        self.mentioned.insert(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    /// A constant in a pattern has the syntax of a binding.
    fn visit_pat_ident(&mut self, pattern: &syn::PatIdent) {
        self.mentioned.insert(vec![pattern.ident.to_string()]);
        visit::visit_pat_ident(self, pattern);
    }

    /// The arguments of a macro or an attribute.
    fn visit_token_stream(&mut self, tokens: &proc_macro2::TokenStream) {
        const DEFINE: [&str; 9] = ["struct", "enum", "union", "trait", "type", "fn", "const", "static", "mod"];
        for (before, mut path) in source::paths(tokens.clone()) {
            let is_member = before.ends_with("::") || (before.ends_with('.') && !before.ends_with(".."));
            if DEFINE.contains(&before.as_str()) {
                self.defined.insert(path.remove(0));
            } else if !is_member {
                self.mentioned.insert(path);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `from > to` of each use between these files of `src`.
    fn uses(files: &[(&str, &str)]) -> Vec<String> {
        let mut sources = vec![Source::new("src/main.rs", "")];
        sources.extend(files.iter().map(|(name, text)| Source::new(format!("src/{name}"), text)));
        let name = |file: &str| file.trim_start_matches("src/").trim_end_matches(".rs").to_string();
        between(&sources, "src").iter().map(|one| format!("{} > {}", name(&one.from), name(&one.to))).collect()
    }

    #[test]
    fn paths_lead_to_the_file_that_defines_the_name() {
        let user = "use crate::a::{self, b::{B, C as D}};\nuse std::fmt;\nfn f(b: B, d: D) { a::a(); fmt::Error; }";
        let files =
            [("lib.rs", "mod a; mod c;"), ("a.rs", "mod b; pub fn a() {}"), ("a/b.rs", "pub struct B; pub enum C {}")];
        assert_eq!(uses(&[&files[..], &[("c.rs", user)]].concat()), ["c > a", "c > a/b"]);
        assert_eq!(uses(&[&files[..], &[("c.rs", "fn f() { crate::a::b::C::new(); }")]].concat()), ["c > a/b"]);
        assert_eq!(
            uses(&[&files[..], &[("c.rs", "// a::a()\nfn f(a: u8) { a; self.a; \"crate::a::a\" }")]].concat()),
            [""; 0]
        );
    }

    #[test]
    fn an_export_is_no_use_and_is_looked_through() {
        let facade = "mod b; mod c; pub use b::B; pub(crate) use c::*; pub struct A;";
        let files = [
            ("a/mod.rs", facade),
            ("a/b.rs", "pub struct B;"),
            ("a/c.rs", "pub struct C; use super::B; fn f(b: B) {}"),
        ];
        assert_eq!(uses(&files), ["a/c > a/b"]);
        assert_eq!(
            uses(&[&files[..], &[("d.rs", "use crate::a::{A, C}; fn f(a: A, c: C) {}")]].concat()),
            ["a/c > a/b", "d > a/c", "d > a/mod"]
        );
        let own = [("a/mod.rs", "mod b; pub use b::B; struct A(B);"), ("a/b.rs", "pub struct B;")];
        assert_eq!(uses(&own), ["a/mod > a/b"], "an export that is used as well");
    }

    #[test]
    fn parents_children_and_traits_are_used() {
        let child = "use super::A; use super::super::c::T; fn f(a: A) { a.t(); }";
        let files =
            [("a.rs", "mod b; pub struct A; fn f() { b::f(); }"), ("a/b.rs", child), ("c.rs", "pub trait T {}")];
        assert_eq!(uses(&files), ["a > a/b", "a/b > a", "a/b > c"]);
    }

    #[test]
    fn a_function_may_have_the_name_of_its_module() {
        let files = [("lib.rs", "mod a; mod b; use a::a; fn f() { a(); }"), ("a.rs", "pub fn a() {}"), ("b.rs", "")];
        assert_eq!(uses(&files), ["lib > a"]);
    }

    #[test]
    fn tests_may_use_everything() {
        let tested = "pub struct A;\n#[cfg(test)]\nmod tests { use crate::b::B; }\n#[cfg(test)]\nuse crate::b::B;";
        let files = [
            ("a.rs", tested),
            ("a_tests.rs", "use crate::b::B;"),
            ("tests/x.rs", "type X = crate::b::B;"),
            ("b.rs", "pub struct B;"),
        ];
        assert_eq!(uses(&files), [""; 0]);
    }

    #[test]
    fn macros_attributes_and_patterns_use_names() {
        let defining = ("a.rs", "pub const A: u8 = 1; m! { pub struct B; }");
        for code in ["m!(0..A);", "#[arg(value = A)] struct C;", "fn f() { let A = 1; }", "type C = B;"] {
            assert_eq!(uses(&[defining, ("b.rs", &format!("use crate::a::*; {code}"))]), ["b > a"], "{code}");
        }
        assert_eq!(uses(&[defining, ("b.rs", "use crate::a::*; m!(x.A, <X>::A);")]), [""; 0]);
    }

    #[test]
    fn exports_in_a_circle_end() {
        assert_eq!(uses(&[("a.rs", "pub use crate::b::X;"), ("b.rs", "pub use crate::a::X; fn f(x: X) {}")]), [""; 0]);
    }
}
