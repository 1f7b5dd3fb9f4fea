//! The definition of every stored or transmitted format must equal the listing recorded for its version.
//!
//! Samples cannot show a new optional field, so this compares source code. See `docs/internals/formats.md`.

mod items;
mod table;
mod tokens;
mod workspace;

use crate::{crates, report, root, source};
use quote::ToTokens;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;
use table::{FORMATS, Format, NOT_STORED, Root, Version};
use workspace::{ItemId, Workspace};

const LISTINGS: &str = "tests/tidy/formats/listings";
const TABLE: &str = "tests/tidy/formats/table.rs";
/// All that this crate serializes is in the log or in snapshots.
const META_STATE: &str = "metaserver/state/";
/// Begins each line that precedes the definitions in a listing.
const NOTE: &str = "// ";

/// Test tools store nothing for users, and buffers are bytes in every format.
const SKIPPED_FOLDERS: &[&str] = &["common/buffer", "common/testing", "perf", "tests"];

/// The crate, path and text of each source file of the product.
static SOURCES: LazyLock<Vec<(String, String, String)>> = LazyLock::new(|| {
    let mut all = vec![];
    let is_skipped = |folder: &str| SKIPPED_FOLDERS.iter().any(|skipped| Path::new(folder).starts_with(skipped));
    for (folder, manifest) in crates().iter().filter(|(folder, _)| !is_skipped(folder)) {
        let files = source::files(&root(), &format!("{folder}/src"), &[], ".rs").into_iter();
        let files = files.filter(|(path, _)| !path.contains("/tests/") && !path.ends_with("tests.rs"));
        all.extend(files.map(|(path, text)| (manifest.name.clone(), path, text)));
    }
    all
});

static WORKSPACE: LazyLock<Workspace> = LazyLock::new(|| {
    let mut workspace = Workspace::default();
    SOURCES.iter().for_each(|(crate_name, path, text)| workspace.add(crate_name, path, text));
    workspace
});

fn named(path: &str, name: &str) -> Vec<ItemId<'static>> {
    let found = WORKSPACE.named(path, name);
    assert!(!found.is_empty(), "{path} does not define {name}: update {TABLE}");
    found
}

impl Format {
    fn current_version(&self) -> u32 {
        match self.version {
            Version::Fixed(version) => version,
            Version::Constant(path, name) => {
                let text = &WORKSPACE.item(named(path, name)[0]).text;
                let value = text.rsplit('=').next().and_then(|value| value.trim_matches([' ', ';', '\n']).parse().ok());
                value.unwrap_or_else(|| panic!("{name} of {path} must be a number"))
            }
        }
    }

    fn items(&self) -> BTreeSet<ItemId<'static>> {
        let roots = self.roots.iter().flat_map(|root| match root {
            Root::Named(path, names) => names.iter().flat_map(|name| named(path, name)).collect::<Vec<_>>(),
            Root::Binary(prefix) => {
                WORKSPACE.items(prefix).filter(|(_, item)| item.is_binary).map(|(id, _)| id).collect()
            }
        });
        WORKSPACE.reachable(roots.collect())
    }

    fn listing_path(&self, version: u32) -> String {
        format!("{LISTINGS}/{}-{version}.txt", self.name)
    }

    /// The reason in `LEVEE_COMPATIBLE="NAME: REASON"`, if that names this format.
    fn compatible_because(&self) -> Option<String> {
        let value = std::env::var("LEVEE_COMPATIBLE").ok()?;
        let reason = value.strip_prefix(self.name)?.strip_prefix(':')?.trim().replace('\n', " ");
        (!reason.is_empty()).then_some(reason)
    }

    fn check(&self) -> Result<(), String> {
        let (name, version, released) = (self.name, self.current_version(), self.listing_path(self.released));
        if version < self.released || (self.released > 0 && !root().join(&released).exists()) {
            return Err(format!("version {} of {name} is released: keep it, and restore {released}", self.released));
        }
        let (path, found) = (self.listing_path(version), WORKSPACE.listing(&self.items()));
        let write = |text: String| std::fs::write(root().join(&path), text).map_err(|e| format!("{path}: {e}"));
        let Ok(recorded) = std::fs::read_to_string(root().join(&path)) else {
            return match std::env::var_os("LEVEE_BLESS") {
                Some(_) => write(found),
                None => Err(format!("version {version} of {name} has no listing: run this test with LEVEE_BLESS=1")),
            };
        };
        let notes: String = recorded.split_inclusive('\n').take_while(|line| line.starts_with(NOTE)).collect();
        if recorded[notes.len()..] == found {
            return Ok(());
        }
        let changes = differences(&recorded[notes.len()..], &found);
        if let Some(reason) = self.compatible_because() {
            let changes: String = changes.lines().map(|line| format!("{NOTE}  {line}\n")).collect();
            return write(format!("{notes}{NOTE}Compatible change: {reason}\n{changes}{found}"));
        }
        let remedy = match version > self.released {
            true => format!("This version is not released: delete {path}, and run this test with LEVEE_BLESS=1."),
            false => format!(
                "Give it a new version (meta: a new level) and a migration, then run this test with LEVEE_BLESS=1.\n\
                 Only if all releases of this version and this build read each other's data correctly, run it with\n\
                 LEVEE_COMPATIBLE=\"{name}: REASON\" instead. See docs/internals/formats.md."
            ),
        };
        Err(format!("The format {name} differs from its version {version} ({path}):\n{changes}{remedy}\n"))
    }
}

/// The definitions that differ, each with its removed and added lines.
fn differences(old: &str, new: &str) -> String {
    let only_in = |these: &'_ str, those: &str| -> Vec<Vec<String>> {
        let others: BTreeSet<&str> = those.split_terminator("\n\n").collect();
        let own = these.split_terminator("\n\n").filter(|definition| !others.contains(definition));
        own.map(|definition| definition.lines().map(String::from).collect()).collect()
    };
    let marked = |sign: char, lines: &[String], except: &[String]| -> String {
        lines.iter().filter(|line| !except.contains(line)).map(|line| format!("{sign} {line}\n")).collect()
    };
    let (mut removed, mut text) = (only_in(old, new), String::new());
    for added in only_in(new, old) {
        let Some(at) = removed.iter().position(|before| before[0] == added[0]) else {
            text += &marked('+', &added, &[]);
            continue;
        };
        let before = removed.remove(at);
        let lines = marked('-', &before, &added) + &marked('+', &added, &before);
        text += &format!("  {}\n{}", added[0], if lines.is_empty() { "      (another order)\n" } else { &lines });
    }
    text + &removed.iter().map(|lines| marked('-', lines, &[])).collect::<String>()
}

/// Whether a file has the calls with which JSON gets to storage.
fn stores_json(path: &str, text: &str) -> bool {
    let has_calls = |code: &str| {
        let has = |words: &[&str]| words.iter().any(|word| code.contains(word));
        let storage = ["fs::write", "File::", "OpenOptions", "write_private", "levee_file", "redb", "opendal"];
        has(&["levee_format::from_json", "levee_format::versioned"]) || (has(&["serde_json::to_"]) && has(&storage))
    };
    // Most files need no parsing. In the others, comments, strings and tests do not count.
    has_calls(text) && {
        let paths =
            source::paths(source::Source::new(path, text).items().iter().flat_map(ToTokens::to_token_stream).collect());
        let names = paths.iter().filter(|(_, path)| !path[0].contains('"')).map(|(_, path)| path.join("::") + " ");
        has_calls(&names.collect::<String>())
    }
}

#[test]
fn formats_match_the_listings_of_their_versions() {
    report(&FORMATS.iter().filter_map(|format| format.check().err()).collect::<Vec<_>>());
}

#[test]
fn stored_types_belong_to_a_format() {
    let listed: BTreeSet<ItemId> = FORMATS.iter().flat_map(Format::items).collect();
    let is_exempt = |path: &str, name: &str| NOT_STORED.iter().any(|(p, n, _)| *p == path && [name, "*"].contains(n));
    let remedy = format!("add it to FORMATS or NOT_STORED in {TABLE}");
    let mut complaints = vec![];
    for (_, path, text) in SOURCES.iter() {
        let stores_json = stores_json(path, text);
        if stores_json && !listed.iter().any(|(file, _)| file == path) && !is_exempt(path, "*") {
            complaints.push(format!("{path} seems to store JSON, but no format lists it: {remedy}"));
        }
        for (id, item) in WORKSPACE.items(path) {
            let is_stored = item.is_binary || (item.derives_serialize && (stores_json || path.starts_with(META_STATE)));
            if is_stored && !listed.contains(&id) && !is_exempt(path, &item.name) {
                complaints.push(format!("{path}: {} seems to be stored, but no format lists it: {remedy}", item.name));
            }
        }
    }
    report(&complaints);
}

#[test]
fn differences_name_the_definition_and_its_changed_lines() {
    let old = "struct A\n    a: u8\n    b: u8\n\nstruct B\n    a: u8\n\nstruct C;\n\n";
    let new = "struct A\n    b: u8\n    a: u8\n\nstruct B\n    a: u8\n    new: u8\n\n";
    assert_eq!(differences(old, new), "  struct A\n      (another order)\n  struct B\n+     new: u8\n- struct C;\n");
}
