//! Rules of the source tree that the compiler does not know: which crate may depend on which, what
//! the pure crates may not touch, where `unsafe` may stand, how long a file, a function or a line may be, and which
//! files may use each other.
//!
//! A rule is broken only by an entry in the lists below, with the reason beside it.

mod circles;
mod formats;
mod imports;
mod links;
mod manifest;
mod names;
mod source;
mod uses;

use manifest::Manifest;
use source::Source;
use std::path::{Path, PathBuf};

/// The top-level directories, the highest first. A crate depends on none above its own, not even in its tests.
const LAYERS: &[&[&str]] =
    &[&["perf"], &["tests"], &["dataplane", "tools"], &["metaserver", "rdma", "vhost"], &["common"]];

/// Which workspace crates each crate may depend on.
#[rustfmt::skip]
const ARROWS: &[(&str, &[&str])] = &[
    ("levee-buffer", &[]),
    ("levee-checksum", &[]),
    ("levee-xts", &["levee-buffer"]),
    ("levee-erasure", &[]),
    ("levee-features", &[]),
    ("levee-file", &[]),
    ("levee-format", &[]),
    ("levee-log", &[]),
    ("levee-probe", &[]),
    ("levee-replication", &["levee-backoff", "levee-probe", "levee-proto"]),
    ("levee-proto", &["levee-buffer", "levee-checksum"]),
    ("levee-ports", &["levee-buffer", "levee-proto"]),
    (
        "levee-core",
        &["levee-buffer", "levee-checksum", "levee-erasure", "levee-ports", "levee-probe", "levee-proto", "levee-xts"],
    ),
    ("levee-testing", &["levee-buffer", "levee-ports", "levee-probe", "levee-proto"]),
    ("levee-trust", &["levee-file", "levee-format", "levee-proto"]),
    ("levee-client", &["levee-proto", "levee-trust"]),
    ("levee-listener", &["levee-proto", "levee-trust"]),
    ("levee-meta-state", &["levee-format", "levee-probe", "levee-proto"]),
    ("levee-leader", &["levee-meta-state", "levee-probe", "levee-proto"]),
    ("levee-reactor", &["levee-buffer", "levee-ports"]),
    (
        "levee-vhost",
        &["levee-buffer", "levee-checksum", "levee-format", "levee-ports", "levee-proto", "levee-reactor", "levee-xts"],
    ),
    ("levee-rdma", &["levee-backoff", "levee-buffer", "levee-ports", "levee-proto", "levee-reactor", "levee-trust"]),
    (
        "levee-dataplane",
        &[
            "levee-backup",
            "levee-buffer",
            "levee-client",
            "levee-commit",
            "levee-core",
            "levee-features",
            "levee-file",
            "levee-format",
            "levee-vhost",
            "levee-rdma",
            "levee-reactor",
            "levee-listener",
            "levee-log",
            "levee-trust",
            "levee-options",
            "levee-proto",
        ],
    ),
    (
        "levee-metaserver",
        &[
            "levee-client",
            "levee-commit",
            "levee-features",
            "levee-file",
            "levee-format",
            "levee-leader",
            "levee-listener",
            "levee-log",
            "levee-meta-state",
            "levee-options",
            "levee-proto",
            "levee-trust",
        ],
    ),
    ("levee-tools", &[
        "levee-api-client", "levee-backup", "levee-client", "levee-commit", "levee-csi", "levee-export",
        "levee-features", "levee-file", "levee-format", "levee-host", "levee-image", "levee-mount", "levee-oci",
        "levee-options", "levee-proto", "levee-services", "levee-target", "levee-trust",
    ]),
    ("levee-backoff", &[]),
    ("levee-api-client", &["levee-backoff", "levee-client", "levee-proto", "levee-trust"]),
    ("levee-host", &[
        "levee-api-client", "levee-backup", "levee-export", "levee-format", "levee-frontend", "levee-image",
        "levee-log", "levee-mount", "levee-proto",
    ]),
    ("levee-services", &[
        "levee-api-client", "levee-backoff", "levee-export", "levee-file", "levee-format", "levee-host", "levee-mount",
        "levee-proto", "levee-replication", "levee-trust",
    ]),
    ("levee-options", &["levee-file"]),
    ("levee-commit", &[]),
    ("levee-image", &[]),
    ("levee-backup", &["levee-file", "levee-format", "levee-probe"]),
    ("levee-csi", &[
        "levee-api-client", "levee-export", "levee-file", "levee-format", "levee-host", "levee-mount", "levee-proto",
    ]),
    ("levee-export", &["levee-file", "levee-frontend"]),
    ("levee-mount", &["levee-proto"]),
    ("levee-oci", &["levee-mount", "levee-proto"]),
    ("levee-frontend", &[]),
    ("levee-target", &["levee-api-client", "levee-export", "levee-host", "levee-probe", "levee-proto"]),
    (
        "levee-sim",
        &[
            "levee-buffer",
            "levee-core",
            "levee-leader",
            "levee-meta-state",
            "levee-proto",
            "levee-replication",
            "levee-test-support",
            "levee-testing",
        ],
    ),
    ("levee-test-support", &["levee-file", "levee-proto"]),
    ("levee-harness", &["levee-file", "levee-frontend", "levee-proto", "levee-test-support", "levee-trust"]),
    ("levee-faults", &["levee-buffer", "levee-frontend", "levee-harness", "levee-proto", "levee-trust"]),
    ("levee-cluster-tests", &["levee-frontend", "levee-harness", "levee-proto"]),
    ("levee-compatibility-tests", &["levee-frontend", "levee-harness", "levee-proto"]),
    ("levee-tidy", &[]),
    (
        "levee-perf",
        &["levee-client", "levee-faults", "levee-frontend", "levee-harness", "levee-options", "levee-proto"],
    ),
    ("levee-model", &[]),
];

/// Which more they may have in tests.
const TEST_ARROWS: &[(&str, &[&str])] = &[
    // Disks that fail, and time that only passes when a test wants it to.
    ("levee-backup", &["levee-test-support"]),
    ("levee-core", &["levee-testing"]),
    ("levee-dataplane", &["levee-test-support", "levee-testing"]),
    // Finds the optimized programs in `make test-full`.
    ("levee-metaserver", &["levee-test-support"]),
    // Turns the mutants on.
    ("levee-sim", &["levee-probe"]),
    // Its devices are tested with our own front end, too.
    ("levee-vhost", &["levee-frontend"]),
    // Its tests run it as those of real clusters do, and on ports that these leave free.
    ("levee-tools", &["levee-test-support"]),
];

/// Crates whose every decision must be repeatable: the simulator and every replica of the meta
/// server's state run them.
const PURE: &[&str] = &[
    "levee-backoff",
    "levee-format",
    "levee-proto",
    "levee-ports",
    "levee-core",
    "levee-testing",
    "levee-meta-state",
    "levee-leader",
    "levee-replication",
];

/// What a pure crate must not depend on.
const IMPURE_CRATES: &[&str] = &[
    "async-channel",
    "axum",
    "futures",
    "getrandom",
    "glommio",
    "libc",
    "nix",
    "openraft",
    "rand",
    "redb",
    "reqwest",
    "tokio",
    "vhost",
];

/// What a pure crate must not name: clocks, threads, sockets, files, chance. Hash maps are kept out
/// because the order in which they are walked differs from run to run.
const IMPURE_NAMES: &[&str] = &[
    "Instant",
    "SystemTime",
    "std::thread",
    "std::net",
    "std::fs",
    "std::process",
    "HashMap",
    "HashSet",
    "new_v4",
    "now_v7",
];

/// `(file, name)`: uses of [`IMPURE_NAMES`] that do no harm, and why.
const IMPURE_BUT_FINE: &[(&str, &str)] = &[
    // Looked up for every block that clones read, and never walked.
    ("dataplane/core/src/shared/kept.rs", "HashMap"),
    ("dataplane/core/src/shared/kept.rs", "HashSet"),
    // What cores share is tested with several.
    ("dataplane/core/src/shared/tests.rs", "std::thread"),
    // These tests read stored logs and states.
    ("metaserver/state/tests/state/golden.rs", "std::fs"),
    ("metaserver/state/tests/state/released_log.rs", "std::fs"),
];

/// Files that may contain `unsafe`, and what for.
const UNSAFE_FILES: &[(&str, &str)] = &[
    ("common/buffer/src/prefetch.rs", "the prefetch instruction"),
    ("common/checksum/src/lib.rs", "a copy from memory that another process may change"),
    ("common/checksum/src/x86.rs", "vector instructions"),
    ("common/xts/src/lib.rs", "copies from and to memory that another process may change"),
    ("common/xts/src/x86.rs", "vector instructions"),
    ("common/erasure/examples/erasure_bench/isal.rs", "calls of ISA-L"),
    ("common/erasure/examples/erasure_bench/main.rs", "reads the thread's CPU time"),
    ("common/erasure/src/kernel/aarch64.rs", "vector instructions"),
    ("common/erasure/src/kernel/mod.rs", "calls the kernel that the processor supports"),
    ("common/erasure/src/kernel/vector.rs", "vector loads and stores"),
    ("common/erasure/src/kernel/x86.rs", "vector instructions"),
    ("common/reactor/src/ring.rs", "buffers that the kernel writes to"),
    ("common/reactor/src/disk/request.rs", "buffers that the kernel reads and writes"),
    ("common/reactor/src/disk/tests.rs", "a mapping that stands in for a disk with a bad sector"),
    ("common/reactor/src/disk/threads.rs", "descriptors that a thread has only by number"),
    ("common/reactor/src/isolated.rs", "a descriptor table for each thread"),
    ("common/reactor/src/driver.rs", "an eventfd is handed to glommio"),
    ("dataplane/src/allocator.rs", "calls of the allocator are counted and passed on"),
    ("dataplane/src/disks/block_device.rs", "ioctls"),
    ("dataplane/src/disks/extents.rs", "an ioctl"),
    ("dataplane/src/watchdog.rs", "a signal that wakes an executor"),
    ("tests/sim/src/allocator.rs", "stacks of free blocks"),
    ("vhost/frontend/src/memory.rs", "guest memory shared with the device"),
    ("tools/export/src/buffers.rs", "returns the C allocator's free memory"),
    ("tools/export/src/inline.rs", "descriptors in tokio's event loop"),
    ("tests/harness/src/load/driver.rs", "buffers handed to the user-space block driver"),
    ("tests/harness/src/service.rs", "a child asks to be killed with its parent"),
    ("tests/harness/tests/backend/channel.rs", "descriptors received over a socket"),
    ("rdma/src/options.rs", "a setting of the C allocator"),
    ("rdma/src/recv.rs", "receiving into uninitialised memory"),
    ("rdma/src/tcp.rs", "sockets taken over from glommio"),
    ("rdma/src/verbs/cm.rs", "calls of librdmacm"),
    ("rdma/src/verbs/device.rs", "calls of libibverbs"),
    ("rdma/src/verbs/memory.rs", "memory that devices use"),
    ("rdma/src/verbs/queues.rs", "calls of libibverbs"),
    ("tools/export/src/device/ublk.rs", "commands whose buffers the kernel writes to"),
    ("tools/export/src/device/ublk_queue.rs", "descriptors and buffers shared with the kernel, and a prctl"),
    ("tools/cli/src/init/check/uring.rs", "asks the kernel for an io_uring"),
    ("tools/cli/src/local/spawn.rs", "setsid between fork and exec"),
    ("tools/cli/src/login/prompt.rs", "turns off the terminal's echo while a token is typed"),
    ("vhost/src/access.rs", "copies and checksums guest memory in one pass"),
    ("vhost/src/notice.rs", "a descriptor received over a socket"),
    ("vhost/src/guard.rs", "mappings of a front end's files, and the handler of what breaks there"),
    ("vhost/src/message.rs", "asks a socket how much can be read"),
    ("vhost/tests/device/common/driver.rs", "plays a guest's driver in shared memory"),
    ("vhost/tests/device/common/front.rs", "plays QEMU: shared memory and descriptors"),
    ("vhost/tests/device/hostile_guest.rs", "writes nonsense into shared memory"),
    ("vhost/tests/device/hostile_front_end.rs", "borrows the descriptors of a front end"),
];

const MAX_FILE_LINES: usize = 1000;
const MAX_FUNCTION_LINES: usize = 60;
const MAX_LINE_WIDTH: usize = 120;

/// Files longer than [`MAX_FILE_LINES`], and why.
const LONG_FILES: &[(&str, &str)] = &[];

/// `(file, function)` longer than [`MAX_FUNCTION_LINES`], and why.
const LONG_FUNCTIONS: &[(&str, &str, &str)] = &[];

/// Files, and folders with a `/` at the end, that may have lines with more than [`MAX_LINE_WIDTH`] characters, and why.
const WIDE_FILES: &[(&str, &str)] = &[];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this crate is in the workspace").to_path_buf()
}

/// The workspace's crates, by folder.
fn crates() -> Vec<(String, Manifest)> {
    let root = root();
    let members = Manifest::read(&root.join("Cargo.toml")).members;
    assert!(!members.is_empty(), "the workspace has no members");
    let expand = |member: String| match member.strip_suffix("/*") {
        Some(parent) => {
            let entries = std::fs::read_dir(root.join(parent)).unwrap().map(Result::unwrap);
            entries.map(|entry| format!("{parent}/{}", entry.file_name().display())).collect()
        }
        None => vec![member],
    };
    let folders = members.into_iter().flat_map(expand);
    folders.map(|folder| (folder.clone(), Manifest::read(&root.join(&folder).join("Cargo.toml")))).collect()
}

/// The sources of one crate, without those of crates in folders below.
fn sources(folder: &str, all: &[(String, Manifest)]) -> Vec<Source> {
    let nested: Vec<_> = all.iter().map(|(other, _)| other.as_str()).filter(|other| *other != folder).collect();
    source::under(&root(), folder, &nested)
}

#[track_caller]
fn report(complaints: &[String]) {
    assert!(complaints.is_empty(), "\n{}\n", complaints.join("\n"));
}

#[test]
fn crates_depend_on_what_they_may() {
    let all = crates();
    let names: Vec<_> = all.iter().map(|(_, manifest)| manifest.name.as_str()).collect();
    let mut complaints = Vec::new();
    for (folder, manifest) in &all {
        let Some((_, allowed)) = ARROWS.iter().find(|(name, _)| *name == manifest.name) else {
            complaints.push(format!("{folder}: crate {} has no arrows in tests/tidy/main.rs", manifest.name));
            continue;
        };
        let in_tests = TEST_ARROWS.iter().find(|(name, _)| *name == manifest.name).map_or(&[][..], |(_, more)| more);
        for dependency in &manifest.dependencies {
            let name = dependency.name.as_str();
            let may = allowed.contains(&name) || (dependency.dev && in_tests.contains(&name));
            if names.contains(&name) && !may {
                complaints.push(format!("{folder}: {} must not depend on {}", manifest.name, dependency.name));
            }
        }
    }
    report(&complaints);
}

#[test]
fn top_level_directories_depend_downwards() {
    let all = crates();
    let layer = |folder: &str| {
        let top = folder.split('/').next().unwrap_or_default();
        LAYERS.iter().position(|layer| layer.contains(&top)).unwrap_or_else(|| panic!("{top} is not in LAYERS"))
    };
    let mut complaints = Vec::new();
    for (folder, manifest) in &all {
        for dependency in &manifest.dependencies {
            let found = all.iter().find(|(_, other)| other.name == dependency.name);
            let above = found.filter(|(other, _)| layer(other) < layer(folder));
            complaints.extend(above.map(|(other, _)| format!("{folder} must not depend on {other}")));
        }
    }
    report(&complaints);
}

#[test]
fn versions_are_named_once_in_the_workspace() {
    let mut complaints = Vec::new();
    // cargo-hakari generates that manifest from the others.
    for (folder, manifest) in crates().into_iter().filter(|(folder, _)| folder != "common/features") {
        for dependency in manifest.dependencies.iter().filter(|dependency| !dependency.workspace) {
            complaints.push(format!("{folder}: dependency {} must say workspace = true", dependency.name));
        }
        if !manifest.workspace_lints {
            complaints.push(format!("{folder}: [lints] must say workspace = true"));
        }
    }
    report(&complaints);
}

#[test]
fn pure_crates_are_pure() {
    let all = crates();
    let mut complaints = Vec::new();
    for (folder, manifest) in all.iter().filter(|(_, manifest)| PURE.contains(&manifest.name.as_str())) {
        for dependency in manifest.dependencies.iter().filter(|d| IMPURE_CRATES.contains(&d.name.as_str())) {
            complaints.push(format!("{folder}: a pure crate must not depend on {}", dependency.name));
        }
        for source in sources(folder, &all) {
            for name in IMPURE_NAMES {
                let fine = IMPURE_BUT_FINE.contains(&(source.path.as_str(), name));
                for line in source.lines_with(name).into_iter().filter(|_| !fine) {
                    complaints.push(format!("{}:{line}: {name} in a pure crate", source.path));
                }
            }
        }
    }
    report(&complaints);
}

#[test]
fn pure_crates_forbid_unsafe() {
    let mut complaints = Vec::new();
    for (folder, _) in crates().iter().filter(|(_, manifest)| PURE.contains(&manifest.name.as_str())) {
        let text = std::fs::read_to_string(root().join(folder).join("src/lib.rs")).expect("a pure crate is a library");
        if !text.contains("#![forbid(unsafe_code)]") {
            complaints.push(format!("{folder}/src/lib.rs must say #![forbid(unsafe_code)]"));
        }
    }
    report(&complaints);
}

#[test]
fn unsafe_stands_in_named_files() {
    let all = crates();
    let mut complaints = Vec::new();
    let mut seen = Vec::new();
    for (folder, _) in &all {
        for source in sources(folder, &all) {
            let Some(line) = source.lines_with("unsafe").first().copied() else { continue };
            if !UNSAFE_FILES.iter().any(|(file, _)| *file == source.path) {
                complaints.push(format!("{}:{line}: unsafe, but the file is not listed in UNSAFE_FILES", source.path));
            }
            seen.push(source.path);
        }
    }
    for (file, _) in UNSAFE_FILES.iter().filter(|(file, _)| !seen.iter().any(|seen| seen == file)) {
        complaints.push(format!("{file} is listed in UNSAFE_FILES, but contains none"));
    }
    report(&complaints);
}

#[test]
fn files_and_functions_stay_small() {
    let all = crates();
    let mut complaints = Vec::new();
    for source in all.iter().flat_map(|(folder, _)| sources(folder, &all)) {
        let path = &source.path;
        let lines = source.line_count();
        if lines > MAX_FILE_LINES && !LONG_FILES.iter().any(|(file, _)| file == path) {
            complaints.push(format!("{path} has {lines} lines, more than {MAX_FILE_LINES}: which module was missed?"));
        }
        for (name, line, length) in source.functions() {
            let listed = LONG_FUNCTIONS.iter().any(|(file, function, _)| file == path && *function == name);
            if length > MAX_FUNCTION_LINES && !listed {
                complaints.push(format!("{path}:{line}: fn {name} has {length} lines, more than {MAX_FUNCTION_LINES}"));
            }
        }
    }
    report(&complaints);
}

#[test]
fn lines_fit_a_screen() {
    let mut complaints = Vec::new();
    for ending in [".rs", ".md"] {
        for (path, text) in source::files(&root(), "", &[], ending) {
            let listed =
                WIDE_FILES.iter().any(|(wide, _)| *wide == path || (wide.ends_with('/') && path.starts_with(wide)));
            for line in source::long_lines(&text, MAX_LINE_WIDTH).into_iter().filter(|_| !listed) {
                complaints.push(format!("{path}:{line}: more than {MAX_LINE_WIDTH} characters"));
            }
        }
    }
    report(&complaints);
}
