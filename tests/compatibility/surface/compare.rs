//! Compares the facts of the previous release with those of today.
//!
//! Every fact must still be true, except `SUBJECT | requires NAME`, for which the opposite holds: a subject that a
//! release had must not require more today.

use std::collections::BTreeSet;

pub type Facts = BTreeSet<String>;

const REQUIRES: &str = " | requires ";

/// What a caller of the release would miss in a later version.
fn breaks<'a>(release: &'a Facts, later: &'a Facts) -> BTreeSet<&'a str> {
    let lost = release.difference(later).filter(|fact| !fact.contains(REQUIRES));
    let was_there = |(subject, _): (&str, &str)| release.contains(&format!("{subject} | exists"));
    let demanded = later.difference(release).filter(|fact| fact.split_once(REQUIRES).is_some_and(was_there));
    lost.chain(demanded).map(String::as_str).collect()
}

/// One line for each break that is not intended, and for each intended one that does not occur.
pub fn complaints(area: &str, release: &Facts, today: &Facts, intended: &str) -> Vec<String> {
    let intended: Vec<&str> = intended.lines().filter_map(|line| line.strip_prefix(area)?.strip_prefix(": ")).collect();
    let breaks = breaks(release, today);
    let unintended = breaks.iter().filter(|fact| !intended.iter().any(|pattern| matches(pattern, fact)));
    let stale = intended.iter().filter(|pattern| !breaks.iter().any(|fact| matches(pattern, fact)));
    let describe = |fact: &&str| match fact.contains(REQUIRES) {
        true => format!("newly required: {area}: {fact}"),
        false => format!("removed or changed: {area}: {fact}"),
    };
    unintended.map(describe).chain(stale.map(|pattern| format!("stale in breaks.txt: {area}: {pattern}"))).collect()
}

/// `*` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(start) else { return false };
    (0..=text.len()).filter_map(|at| text.get(at..)).any(|end| matches(rest, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(lines: &[&str]) -> Facts {
        lines.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn losses_and_new_requirements_are_named() {
        let release = facts(&["a | exists", "a | .x number", "a | requires y"]);
        let today = facts(&["a | exists", "a | .x string", "a | requires z", "b | exists", "b | requires z"]);
        assert_eq!(
            complaints("api", &release, &today, ""),
            ["removed or changed: api: a | .x number", "newly required: api: a | requires z"]
        );
    }

    #[test]
    fn only_listed_breaks_are_accepted() {
        let release = facts(&["a | old", "b | kept", "c | lost"]);
        let intended = "# Why.\napi: a | *\napi: b | kept\nother: c | lost";
        assert_eq!(
            complaints("api", &release, &facts(&["b | kept"]), intended),
            ["removed or changed: api: c | lost", "stale in breaks.txt: api: b | kept"]
        );
    }
}
