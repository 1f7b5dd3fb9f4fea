//! Within a crate, files use each other in one direction: whoever reads one has to know what it uses, and nothing else.

use crate::circles::{circles, upwards};
use crate::uses::{self, Use};
use crate::{crates, report, root, source};

/// Crates whose files may use each other in a circle. None is a part of the product. In the simulator and the model,
/// all parts act on one world that holds them. In the others, a program's `mod.rs` has the options that its parts read.
const WITH_CIRCLES: &[&str] = &["perf", "tests/faults", "tests/harness", "tests/model", "tests/sim"];

/// Folders with an order: what may use everything stands first, and nothing uses what stands before it. An empty name
/// is everything that no other names.
const LAYERS: &[(&str, &[&str])] = &[(
    "dataplane/core/src/gateway",
    &[
        "mod.rs",
        "opened.rs",
        "report.rs",
        "findings.rs",
        "upkeep",
        "takeover",
        "io",
        "snapshots",
        "clones",
        "packs",
        "peers",
        "volume",
        "chunk",
        "",
    ],
)];

/// What files below `folder` use of each other.
fn uses_in(folder: &str) -> Vec<Use> {
    let end = folder.find("/src").expect("a folder with sources") + "/src".len();
    let sources = source::under(&root(), &folder[..end], &[]);
    let mut uses = uses::between(&sources, &folder[..end]);
    let is_in = |file: &str| file.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'));
    uses.retain(|one| is_in(&one.from) && is_in(&one.to));
    uses
}

fn told(one: &Use) -> String {
    format!("{} uses {} of {}", one.from, one.name, one.to)
}

#[test]
fn files_do_not_use_each_other_in_a_circle() {
    let mut complaints = Vec::new();
    for (folder, _) in crates().iter().filter(|(folder, _)| !WITH_CIRCLES.contains(&folder.as_str())) {
        let uses = uses_in(&format!("{folder}/src"));
        let joined = |circle: &Vec<&Use>| circle.iter().map(|one| told(one)).collect::<Vec<_>>().join(",\n    ");
        complaints.extend(circles(&uses).iter().map(joined));
    }
    report(&complaints);
}

#[test]
fn files_use_nothing_above_them() {
    let mut complaints = Vec::new();
    for (folder, layers) in LAYERS {
        let uses = uses_in(folder);
        complaints.extend(upwards(&uses, folder, layers).into_iter().map(told));
    }
    report(&complaints);
}
