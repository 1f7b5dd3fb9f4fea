//! Links between Markdown pages lead to a file of the tree, and to a heading that it has.

use crate::{report, root, source};
use std::path::Path;

/// The lines outside of code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    page.split("```").step_by(2).flat_map(str::lines)
}

fn targets(line: &str) -> impl Iterator<Item = &str> {
    let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links.filter(|target| !target.contains(':'))
}

/// The anchor that GitHub and mdBook give a heading.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || "-_".contains(*c)).collect()
}

fn leads_somewhere(from: &Path, target: &str) -> bool {
    let (file, fragment) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { from.into() } else { from.with_file_name(file) };
    if fragment.is_empty() {
        return path.exists();
    }
    let page = std::fs::read_to_string(path).unwrap_or_default();
    prose(&page).any(|line| line.starts_with('#') && anchor(line) == fragment)
}

#[test]
fn links_lead_to_files_and_headings() {
    let mut complaints = Vec::new();
    for (path, page) in source::files(&root(), "", &[], ".md") {
        let broken = prose(&page).flat_map(targets).filter(|target| !leads_somewhere(&root().join(&path), target));
        complaints.extend(broken.map(|target| format!("{path}: the link to {target} is broken")));
    }
    report(&complaints);
}

#[test]
fn broken_links_are_found() {
    let line = "[a](none.md), [b](#none), [c](CONTRIBUTING.md#add-a-mutant), [d](https://example.org)";
    let broken = targets(line).filter(|target| !leads_somewhere(&root().join("README.md"), target));
    assert_eq!(broken.collect::<Vec<_>>(), ["none.md", "#none"]);
}
