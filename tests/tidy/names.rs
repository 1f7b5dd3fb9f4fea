//! Docs and comments name source files: whoever follows a name has to find the file.

use crate::{report, root, source};

/// The source files that a line names between backticks.
fn named(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2).filter(|name| name.ends_with(".rs") && !name.contains([' ', '*']))
}

/// Whether a file may be called so: by its whole path, or by the end of it, as in `gateway/io/read.rs`.
fn is_called(path: &str, name: &str) -> bool {
    path.strip_suffix(name).is_some_and(|before| before.is_empty() || before.ends_with('/'))
}

#[test]
fn source_files_that_are_named_exist() {
    let (sources, docs) = (source::files(&root(), "", &[], ".rs"), source::files(&root(), "", &[], ".md"));
    let exists = |name: &str| sources.iter().any(|(path, _)| is_called(path, name));
    let mut complaints = Vec::new();
    for (path, text) in sources.iter().chain(&docs) {
        for (index, line) in text.lines().enumerate() {
            if path.ends_with(".md") || line.trim_start().starts_with("//") {
                let missing = named(line).filter(|name| !exists(name));
                complaints.extend(missing.map(|name| format!("{path}:{}: there is no {name}", index + 1)));
            }
        }
    }
    report(&complaints);
}
