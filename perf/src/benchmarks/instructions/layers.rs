//! Attributes the instructions in callgrind's profiles to layers, by the module paths in their call stacks.
//!
//! The innermost function that belongs to a layer decides, so collections, the allocator and wakers count for their
//! callers. Inlined code counts for the function that it was inlined into, so a change can move cost between layers.

use std::collections::BTreeMap;

/// Rows of the report, with the parts of symbol names that identify them. The first match counts.
type Rules = &'static [(&'static str, &'static [&'static str])];

/// Work on bytes, which is counted apart from the layer that calls it.
const BYTES: Rules = &[
    ("checksums", &["crc32c::", "levee_checksum::"]),
    ("copies", &["memcpy", "memmove", "memset", "memcmp", "bcmp"]),
    ("encryption", &["ring::aead::", "ring_core_", "_aesni_", "levee_xts::"]),
];

const LAYERS: Rules = &[
    ("store", &["levee_core::store::", "levee_dataplane::disks::", "levee_dataplane::ports::disk"]),
    ("replica", &["levee_core::replica::", "levee_dataplane::service::"]),
    ("link", &["levee_rdma::", "levee_dataplane::links::"]),
    ("gateway", &["levee_core::gateway::"]),
    ("device", &["levee_dataplane::device::", "levee_dataplane::stats::", "levee_dataplane::latency::"]),
    ("virtqueue", &["levee_vhost::"]),
];

/// Periodic work, which includes everything that it calls.
const BACKGROUND: Rules = &[("background", &["::upkeep::", "::report", "levee_dataplane::control::"])];
const EXECUTOR: Rules = &[("executor", &["levee_reactor::", "glommio::"])];

/// Instructions by layer and function.
#[derive(Default)]
pub struct Profile(pub BTreeMap<(&'static str, String), u64>);

/// `stack` is a function and its callers, separated by apostrophes.
fn layer_of(stack: &str) -> &'static str {
    let find = |rules: Rules| {
        let rule = |function: &str| rules.iter().find(|(_, parts)| parts.iter().any(|part| function.contains(part)));
        stack.split('\'').find_map(rule).map(|(name, _)| *name)
    };
    let data_path = || find(LAYERS).map(|layer| find(BYTES).unwrap_or(layer));
    // The rest runs on other threads than the cores.
    find(BACKGROUND).or_else(data_path).or_else(|| find(EXECUTOR)).unwrap_or("background")
}

impl Profile {
    /// Adds a profile in callgrind's format.
    pub fn add(&mut self, text: &str) {
        for (stack, count) in own_costs(text) {
            let function = stack.split('\'').next().unwrap_or_default();
            *self.0.entry((layer_of(stack), function.into())).or_default() += count;
        }
    }

    pub fn of_layer(&self, layer: &str) -> u64 {
        self.0.iter().filter(|((name, _), _)| *name == layer).map(|(_, count)| count).sum()
    }
}

/// Each call stack with the instructions of its innermost function.
fn own_costs(text: &str) -> Vec<(&str, u64)> {
    let (mut names, mut costs, mut lines) = (BTreeMap::new(), Vec::new(), text.lines());
    while let Some(line) = lines.next() {
        match line.split_once('=') {
            // A name follows its id only where it first appears.
            Some((key @ ("fn" | "cfn"), value)) => {
                let (id, name) = value.split_once(' ').unwrap_or((value, ""));
                let name = *names.entry(id).or_insert(name);
                costs.extend((key == "fn").then_some((name, 0)));
            }
            // The next line is the callee's inclusive cost.
            Some(("calls", _)) => _ = lines.next(),
            None if line.starts_with(|c: char| c.is_ascii_digit() || "+-*".contains(c)) => {
                if let Some((_, sum)) = costs.last_mut() {
                    *sum += line.split(' ').nth(1).and_then(|count| count.parse::<u64>().ok()).unwrap_or(0);
                }
            }
            _ => {}
        }
    }
    costs
}

#[cfg(test)]
mod tests {
    use super::*;

    const CORE: &str = "summary: 1135
fn=(1) levee_core::store::read'levee_vhost::queue::run
0 10
cfn=(2) alloc::vec::push'levee_core::store::read'levee_vhost::queue::run
calls=1 0
0 20
+3 1
fn=(2)
0 20
fn=(3) __memcpy_avx_unaligned'levee_core::store::read
* 100
fn=(4) levee_core::store::read'levee_core::gateway::upkeep::scrub
0 1000
fn=(5) levee_reactor::driver::drive
0 4
totals: 1135
";

    #[test]
    fn each_instruction_counts_once() {
        let mut profile = Profile::default();
        profile.add(CORE);
        profile.add("fn=(1) tokio::runtime::park\n0 7\n");
        let counts = ["store", "virtqueue", "copies", "background", "executor"].map(|layer| profile.of_layer(layer));
        assert_eq!(counts, [31, 0, 100, 1007, 4]);
    }
}
