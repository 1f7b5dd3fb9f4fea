//! What the rules need of a `Cargo.toml`.

use std::path::Path;
use toml::{Table, Value};

const DEV: &str = "dev-dependencies";

pub struct Manifest {
    pub name: String,
    /// Folders of the workspace's crates. `FOLDER/*` stands for all below it.
    pub members: Vec<String>,
    /// Of all kinds: normal, development and build.
    pub dependencies: Vec<Dependency>,
    pub workspace_lints: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Dependency {
    pub name: String,
    /// Whether its version is the workspace's.
    pub workspace: bool,
    /// Whether only tests, examples and benchmarks have it.
    pub dev: bool,
}

impl Manifest {
    pub fn read(path: &Path) -> Manifest {
        let text = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        Manifest::parse(&text)
    }

    pub fn parse(text: &str) -> Manifest {
        let root = Value::Table(text.parse().expect("cargo has accepted it"));
        let get = |section: &str, key: &str| root.get(section)?.get(key);
        let inherits = |entry: &Value| entry.get("workspace") == Some(&Value::Boolean(true));
        let members = get("workspace", "members").and_then(Value::as_array).into_iter().flatten();
        let mut dependencies = Vec::new();
        for section in entries(root.get("target")).map(|(_, target)| target).chain([&root]) {
            for kind in ["dependencies", DEV, "build-dependencies"] {
                for (name, entry) in entries(section.get(kind)) {
                    dependencies.push(Dependency { name: name.clone(), workspace: inherits(entry), dev: kind == DEV });
                }
            }
        }
        Manifest {
            name: get("package", "name").and_then(Value::as_str).unwrap_or_default().into(),
            members: members.filter_map(Value::as_str).map(String::from).collect(),
            dependencies,
            workspace_lints: root.get("lints").is_some_and(inherits),
        }
    }
}

fn entries(table: Option<&Value>) -> impl Iterator<Item = (&String, &Value)> {
    table.and_then(Value::as_table).into_iter().flat_map(Table::iter)
}

#[test]
fn manifests_are_understood() {
    let manifest = Manifest::parse(
        "[package]\nname = \"x\"\n[lints]\nworkspace = true\n[dependencies]\na.workspace = true # yes\n\
         b = { workspace = true, features = [\"f\"] }\nc = \"1\"\n[dev-dependencies.d]\nversion = \"1\"\n",
    );
    let found: Vec<_> = manifest.dependencies.iter().map(|d| (d.name.as_str(), d.workspace, d.dev)).collect();
    assert_eq!(found, [("a", true, false), ("b", true, false), ("c", false, false), ("d", false, true)]);
    assert_eq!((manifest.name.as_str(), manifest.workspace_lints), ("x", true));
    let root =
        Manifest::parse("[workspace]\nmembers = [\n  \"a\",\n  \"b/c\",\n]\n[workspace.dependencies]\nz = \"1\"\n");
    assert_eq!(root.members, ["a", "b/c"]);
    assert!(root.dependencies.is_empty());
}
