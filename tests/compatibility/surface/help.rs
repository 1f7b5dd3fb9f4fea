//! Commands, flags and arguments, as the programs' help shows them.

use crate::compare::Facts;
use std::path::Path;
use std::process::Command;

/// `levee-metad` has commands that its help does not list.
const ROOTS: [&str; 5] = ["levee", "levee-stored", "levee-metad", "levee-metad recover", "levee-metad admin-token"];
/// Continuation lines of an entry are indented further.
const MAX_ENTRY_INDENT: usize = 6;

pub fn facts(programs: &Path) -> Facts {
    let mut facts = Facts::new();
    let mut pending: Vec<String> = ROOTS.map(String::from).into();
    while let Some(command) = pending.pop() {
        let mut words = command.split(' ');
        let output = Command::new(programs.join(words.next().unwrap())).args(words).arg("-h").output().unwrap();
        if output.status.success() {
            pending.extend(read_page(&command, &String::from_utf8(output.stdout).unwrap(), &mut facts));
        }
    }
    facts
}

/// Returns the subcommands.
fn read_page(command: &str, page: &str, facts: &mut Facts) -> Vec<String> {
    let mut properties = vec!["exists".to_string()];
    let (mut subcommands, mut arguments) = (Vec::new(), 0);
    for (section, entry) in entries(page) {
        let (head, text) = entry.split_once("  ").unwrap_or((&entry, ""));
        let (head, text) = (head.trim(), text.split_whitespace().collect::<Vec<_>>().join(" "));
        let name = match section {
            _ if section.to_lowercase().ends_with("commands") && head != "help" => {
                subcommands.push(format!("{command} {head}"));
                format!("command {head}")
            }
            "Arguments" => {
                arguments += 1;
                properties.extend(head.starts_with('<').then(|| format!("requires argument {arguments}")));
                properties.extend(head.ends_with("...").then(|| format!("argument {arguments} repeats")));
                format!("argument {arguments}")
            }
            // They are the same for every command.
            "Global options" if command.contains(' ') => continue,
            _ if head.starts_with('-') && !head.starts_with("-h,") && !section.starts_with("Example") => {
                flag(head, &mut properties)
            }
            _ => continue,
        };
        properties.extend(listed(&text, "possible values").map(|value| format!("{name} accepts {value}")));
        for alias in listed(&text, "aliases").chain(listed(&text, "alias")) {
            properties.push(format!("{name} has the alias {alias}"));
        }
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        properties.extend(words.filter(|word| word.starts_with("LEVEE_")).map(|word| format!("{name} reads {word}")));
        properties.push(name);
    }
    let usage = page.lines().find(|line| line.starts_with("Usage:")).unwrap_or_default();
    properties.extend(usage.split(' ').filter(|word| word.starts_with("--")).map(|flag| format!("requires {flag}")));
    facts.extend(properties.iter().map(|property| format!("{command} | {property}")));
    subcommands
}

/// Reads `-o, --output <FORMAT>`, and returns the long name.
fn flag(head: &str, properties: &mut Vec<String>) -> String {
    let names: Vec<&str> = head.split([' ', ',', '[', '.']).filter(|word| word.starts_with('-')).collect();
    let name = names[names.len() - 1];
    properties
        .extend(names.iter().filter(|short| **short != name).map(|short| format!("{name} has the alias {short}")));
    if head.contains('<') {
        properties.push(format!("{name} takes a value"));
    }
    if !head.contains('<') || head.contains("[=<") || head.contains("[<") {
        properties.push(format!("{name} needs no value"));
    }
    name.into()
}

/// The indented entries of a page, each on one line and with the heading above it.
fn entries(page: &str) -> Vec<(&str, String)> {
    let (mut entries, mut section) = (Vec::<(&str, String)>::new(), "");
    for line in page.lines().filter(|line| !line.trim().is_empty()) {
        match (line.len() - line.trim_start().len(), entries.last_mut()) {
            (0, _) => section = line.strip_suffix(':').unwrap_or_default(),
            (indent, Some((_, entry))) if indent > MAX_ENTRY_INDENT => entry.push_str(line),
            _ => entries.push((section, line.trim().into())),
        }
    }
    entries.retain(|(section, _)| !section.is_empty());
    entries
}

/// The items of `[LABEL: a, b]`.
fn listed<'a>(text: &'a str, label: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let list = text.split_once(&format!("[{label}: ")).and_then(|(_, rest)| rest.split(']').next());
    list.into_iter().flat_map(|list| list.split(", "))
}
