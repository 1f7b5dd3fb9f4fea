//! The facts that only the source tree has: configuration keys, units, and the options of drivers.

use crate::compare::Facts;
use crate::json;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Subject, file, and the texts before and after each name in that file.
const NAMES: &[(&str, &str, &str, &str)] = &[
    ("cinder option", "tools/integrations/cinder/levee_cinder/driver.py", "    cfg.", "\","),
    ("cinder class", "tools/integrations/cinder/levee_cinder/driver.py", "\nclass ", "("),
    ("cinder spec", "tools/integrations/cinder/levee_cinder/settings.py", "\n    \"", "\":"),
    ("cinder host flag", "tools/integrations/cinder/levee_cinder/host.py", "add_argument(\"", "\""),
    ("csi driver", "tools/csi/src/identity.rs", "{ name: \"", "\""),
    ("csi parameter", "tools/csi/src/parameters.rs", "\n            (\"", "\""),
    ("csi constant", "tools/csi/src/parameters.rs", ": &str = \"", "\""),
    ("proxmox property", "tools/integrations/proxmox/LeveePlugin.pm", "\n        'levee-", "'"),
    ("terraform setting", "tools/integrations/terraform/levee_terraform/provider.py", "\n    \"", "\":"),
];

/// The tree of a commit.
pub fn checkout(repository: &Path, commit: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let mut git =
        Command::new("git").current_dir(repository).args(["archive", commit]).stdout(Stdio::piped()).spawn().unwrap();
    let tar = Command::new("tar").current_dir(dir.path()).arg("-x").stdin(git.stdout.take().unwrap()).status().unwrap();
    assert!(git.wait().unwrap().success() && tar.success(), "cannot check out {commit}");
    dir
}

pub fn facts(root: &Path) -> Facts {
    let mut facts = Facts::new();
    let mut add = |subject: &str, properties: Vec<String>| {
        facts.extend(properties.iter().map(|property| format!("{subject} | {property}")));
    };
    let text = |path: &str| read(&root.join(path));
    for (subject, path, before, after) in NAMES {
        add(subject, between(&text(path), before, after).map(|name| name.replace("(\"", " ")).collect());
    }
    for name in ["levee-metad.toml", "levee-stored.toml"] {
        add(name, configuration(&text(&format!("packaging/{name}"))));
    }
    add("systemd unit", files(&root.join("packaging/systemd")).iter().map(|path| name_of(path)).collect());
    let chart = serde_yaml_ng::from_str(&text("tools/integrations/kubernetes/chart/values.yaml")).unwrap();
    add("helm value", json::fields(&chart).into_iter().collect());
    add("terraform", terraform(&text("tools/integrations/terraform/levee_terraform/resources.py")));
    for kind in ["modules", "doc_fragments"] {
        for path in files(&root.join("tools/integrations/ansible/plugins").join(kind)) {
            add(&format!("ansible {}", name_of(&path)), ansible(&read(&path)));
        }
    }
    facts
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap().to_string_lossy().into()
}

/// The texts between two marks on one line.
fn between<'a>(text: &'a str, before: &'a str, after: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(before).skip(1).filter_map(move |rest| Some(rest.lines().next()?.split_once(after)?.0))
}

/// The daemons' own tests prove that a sample has every key, and that the daemon accepts each of its lines.
fn configuration(sample: &str) -> Vec<String> {
    let mut properties = vec!["exists".to_string()];
    for line in sample.lines() {
        let setting = line.trim_start_matches('#').split_once(" = ").filter(|(key, _)| !key.contains(' '));
        let Some((key, value)) = setting else { continue };
        // Numbers and texts are read alike.
        let kind = match value {
            "true" | "false" => "switch",
            _ if value.starts_with('[') => "list",
            _ => "value",
        };
        properties.push(format!("{key} is a {kind}"));
        properties.extend((!line.starts_with('#')).then(|| format!("requires {key}")));
    }
    properties
}

fn terraform(source: &str) -> Vec<String> {
    let mut properties = Vec::new();
    for (at, class) in source.split("\nclass ").enumerate() {
        let resource = between(class, "return \"", "\"").next().filter(|_| at > 0).unwrap_or("every resource");
        for attribute in class.lines().filter_map(|line| line.trim().strip_prefix("Attribute(\"")) {
            let (name, rest) = attribute.split_once("\", ").unwrap();
            properties.push(format!("{resource} has {name} {}", rest.split([',', '(']).next().unwrap()));
            properties.extend(rest.contains("required=True").then(|| format!("requires {name} of {resource}")));
        }
    }
    properties.push("exists".into());
    properties
}

/// Options and results, from the YAML in a module's texts. Its tests compare that with the code.
fn ansible(source: &str) -> Vec<String> {
    let mut properties = Vec::new();
    let parts: Vec<&str> = source.split("\"\"\"").collect();
    for pair in parts.windows(2).filter(|pair| pair[0].ends_with(" = ")) {
        let document: Value = serde_yaml_ng::from_str(pair[1]).unwrap_or_default();
        let (kind, all) = match pair[0].ends_with("RETURN = ") {
            true => ("result", &document),
            false => ("option", &document["options"]),
        };
        for (name, one) in all.as_object().into_iter().flatten() {
            properties.extend(["exists".into(), format!("{kind} {name} is {}", one["type"])]);
            let choices = one["choices"].as_array().into_iter().flatten();
            properties.extend(choices.map(|choice| format!("{kind} {name} accepts {choice}")));
            properties.extend((one["required"] == true).then(|| format!("requires {name}")));
        }
    }
    properties
}
