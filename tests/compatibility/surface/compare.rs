//! Compares the facts of the releases with those of today.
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

/// One line for each break that has no exception, and for each exception that has no break. `releases`: oldest first.
pub fn complaints(area: &str, releases: &[(Facts, String)], today: &Facts, exceptions: &str) -> Vec<String> {
    let of_area = |line: &&str| !line.starts_with('#') && line.split([' ', ':']).nth(1) == Some(area);
    let exceptions: Vec<&str> = exceptions.lines().filter(of_area).collect();
    let mut unused: BTreeSet<&str> = exceptions.iter().copied().collect();
    let mut complaints = Vec::new();
    for (facts, version) in releases {
        // Only a contradiction between releases can be excused.
        let contradicted = releases.last().map(|(newest, _)| breaks(facts, newest)).unwrap_or_default();
        for fact in breaks(facts, today) {
            let line = format!("{version} {area}: {fact}");
            match exceptions.iter().find(|pattern| contradicted.contains(fact) && matches(pattern, &line)) {
                Some(pattern) => _ = unused.remove(pattern),
                None if fact.contains(REQUIRES) => complaints.push(format!("newly required since {line}")),
                None => complaints.push(format!("removed or changed since {line}")),
            }
        }
    }
    complaints.extend(unused.iter().map(|pattern| format!("stale line in exceptions.txt: {pattern}")));
    complaints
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
            complaints("api", &[(release, "1".into())], &today, ""),
            ["removed or changed since 1 api: a | .x number", "newly required since 1 api: a | requires z"]
        );
    }

    #[test]
    fn exceptions_excuse_only_contradictions_between_releases() {
        let releases = [(facts(&["a | old", "a | kept"]), "1".into()), (facts(&["a | kept"]), "2".into())];
        let exceptions = "# Why.\n1 api: a | *\n2 api: a | kept\n1 other: b";
        assert_eq!(
            complaints("api", &releases, &Facts::new(), exceptions),
            [
                "removed or changed since 1 api: a | kept",
                "removed or changed since 2 api: a | kept",
                "stale line in exceptions.txt: 2 api: a | kept"
            ]
        );
    }
}
