//! The lists of marks are those that stand in the code.

use levee_sim::{
    coverage::PLACES, fencing::FENCING_MUTANTS, mutants::MUTANTS, repair::REPAIR_MUTANTS, sites::SITE_MUTANTS,
};
use std::collections::BTreeSet;
use std::path::Path;

/// Names in `macro!("…")` anywhere below a folder.
fn marks(dir: &Path, opening: &str, found: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(dir).expect("a folder of sources").flatten() {
        let path = entry.path();
        if path.is_dir() {
            marks(&path, opening, found);
        } else if path.extension().is_some_and(|e| e == "rs") {
            let text = std::fs::read_to_string(&path).expect("a source");
            found.extend(text.split(opening).skip(1).filter_map(|rest| Some(rest.split_once('"')?.0.to_string())));
        }
    }
}

fn in_sources(opening: &str) -> BTreeSet<String> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = BTreeSet::new();
    marks(&here.join("src"), opening, &mut found);
    marks(&here.join("../../dataplane/core/src"), opening, &mut found);
    found
}

#[test]
fn every_mutant_is_listed() {
    let mut found = in_sources("mutant!(\"");
    for sources in ["metaserver/state/src", "metaserver/leader/src", "tools/replication/src"] {
        marks(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(sources), "mutant!(\"", &mut found);
    }
    let mut listed = [MUTANTS, SITE_MUTANTS, FENCING_MUTANTS, REPAIR_MUTANTS].concat();
    listed.sort_unstable();
    assert_eq!(Vec::from_iter(found), listed);
    assert!(MUTANTS.len() >= 20);
}

#[test]
fn every_rare_branch_is_listed() {
    let listed: BTreeSet<String> = PLACES.iter().map(|p| p.to_string()).collect();
    assert_eq!(in_sources("reached!(\""), listed);
}
