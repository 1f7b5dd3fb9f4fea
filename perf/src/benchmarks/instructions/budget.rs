//! The most instructions that a request may take, on x86-64 in the `release` profile.
//!
//! Keep each limit about 10 % above the measured count, because compiler versions differ.

/// The columns of [`BUDGET`]. A local copy is on the gateway's core; a remote one is behind an encrypted link.
/// The typical volume is local too: an encrypted clone with snapshots and an I/O limit, whose inherited
/// blocks are in the host's cache.
pub const CASES: [&str; 6] =
    ["local read", "local write", "remote read", "remote write", "typical read", "typical write"];

/// The layers that add up to [`DATA_PATH`].
pub const DATA_PATH_LAYERS: [&str; 6] = ["virtqueue", "device", "gateway", "link", "replica", "store"];
pub const DATA_PATH: &str = "data path";

/// The rows of the report, with their limits.
pub const BUDGET: &[(&str, Option<[u64; 6]>)] = &[
    // Inlining moves instructions between these layers, so only their sum has a limit.
    ("virtqueue", None),
    ("device", None),
    ("gateway", None),
    ("link", None),
    ("replica", None),
    ("store", None),
    (DATA_PATH, Some([8_600, 11_200, 12_500, 14_700, 5_000, 12_300])),
    // These depend on the processor and the C library.
    ("checksums", None),
    ("copies", None),
    ("encryption", None),
    // These include idle wakeups, so they depend on the elapsed time.
    ("executor", None),
    ("background", None),
];
