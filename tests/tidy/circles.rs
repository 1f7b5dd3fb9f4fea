//! Files that need each other in a circle, and files that use what stands above them.

use crate::uses::Use;
use std::collections::{BTreeMap, VecDeque};

/// What each file uses.
type Graph<'a> = BTreeMap<&'a str, Vec<&'a Use>>;

/// Circles that have no use in common, the shortest ones first.
pub fn circles(uses: &[Use]) -> Vec<Vec<&Use>> {
    let mut graph = Graph::new();
    for one in uses {
        graph.entry(&one.from).or_default().push(one);
    }
    let mut found = Vec::new();
    while let Some(circle) = graph.keys().filter_map(|file| circle(file, &graph)).min_by_key(Vec::len) {
        graph.values_mut().for_each(|uses| uses.retain(|one| !circle.contains(one)));
        found.push(circle);
    }
    found
}

/// The shortest circle that begins with a file.
fn circle<'a>(start: &str, graph: &Graph<'a>) -> Option<Vec<&'a Use>> {
    // By which use each file was reached.
    let mut reached = BTreeMap::new();
    let mut pending = VecDeque::from([start]);
    while let Some(file) = pending.pop_front().filter(|_| !reached.contains_key(start)) {
        for next in graph.get(file).into_iter().flatten() {
            reached.entry(next.to.as_str()).or_insert_with(|| {
                pending.push_back(&next.to);
                *next
            });
        }
    }
    let mut circle = vec![*reached.get(start)?];
    while circle[circle.len() - 1].from != start {
        circle.push(reached[circle[circle.len() - 1].from.as_str()]);
    }
    circle.reverse();
    Some(circle)
}

/// Uses that go from a lower layer of `folder` to a higher one. `layers`: files and folders in it, the highest first;
/// an empty name is everything that no other names.
pub fn upwards<'a>(uses: &'a [Use], folder: &str, layers: &[&str]) -> Vec<&'a Use> {
    let layer = |file: &str| {
        let name = file.strip_prefix(folder)?.strip_prefix('/')?;
        let is_in = |layer: &&str| {
            let rest = name.strip_prefix(*layer);
            !layer.is_empty() && rest.is_some_and(|rest| rest.is_empty() || rest == ".rs" || rest.starts_with('/'))
        };
        layers.iter().position(is_in).or_else(|| layers.iter().position(|layer| layer.is_empty()))
    };
    let climbs = |one: &&Use| layer(&one.from).zip(layer(&one.to)).is_some_and(|(from, to)| from > to);
    uses.iter().filter(climbs).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uses(all: &str) -> Vec<Use> {
        let one = |text: &str| text.split_once('>').map(|(from, to)| (from.to_string(), to.to_string()));
        let all = all.split(' ').filter_map(one);
        all.map(|(from, to)| Use { from, to, name: "x".into() }).collect()
    }

    fn found(all: &str) -> Vec<String> {
        let uses = uses(all);
        let told = |circle: &Vec<&Use>| circle.iter().map(|one| one.from.as_str()).collect::<Vec<_>>().join(">");
        circles(&uses).iter().map(told).collect()
    }

    #[test]
    fn circles_are_found_the_shortest_first() {
        assert_eq!(found("a>b b>c a>c d>a"), [""; 0]);
        assert_eq!(found("a>b b>a"), ["a>b"]);
        assert_eq!(found("a>b b>c c>a c>b x>a"), ["b>c"], "b>c is part of both");
        assert_eq!(found("a>b b>c c>d d>a c>x x>c"), ["c>x", "a>b>c>d"]);
    }

    #[test]
    fn layers_use_what_is_below_them() {
        let layers = ["mod.rs", "", "peers", "chunk"];
        let told = |all: &str| upwards(&uses(all), "g", &layers).iter().map(|one| one.from.clone()).collect::<Vec<_>>();
        assert_eq!(
            told("g/mod.rs>g/read.rs g/read.rs>g/peers/mod.rs g/peers/a.rs>g/chunk.rs g/read.rs>g/write.rs"),
            [""; 0]
        );
        assert_eq!(
            told("g/read.rs>g/mod.rs g/peers/a.rs>g/read.rs g/chunk/a.rs>g/peers/b.rs"),
            ["g/read.rs", "g/peers/a.rs", "g/chunk/a.rs"]
        );
        assert_eq!(told("g/chunks.rs>g/read.rs x/a.rs>g/mod.rs"), [""; 0], "no part of these layers");
    }
}
