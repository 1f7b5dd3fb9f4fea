//! The most instructions that a request may take, on x86-64 in the `release` profile.
//!
//! Keep each limit about 10 % above the measured count, because compiler versions differ.

/// The columns of [`BUDGET`]. A local copy is on the gateway's core; a remote one is behind an encrypted link.
pub const CASES: [&str; 4] = ["local read", "local write", "remote read", "remote write"];

/// The layers that add up to [`DATA_PATH`].
pub const DATA_PATH_LAYERS: [&str; 6] = ["virtqueue", "device", "gateway", "link", "replica", "store"];
pub const DATA_PATH: &str = "data path";

/// The rows of the report, with their limits.
pub const BUDGET: &[(&str, Option<[u64; 4]>)] = &[
    // Inlining moves instructions between these layers, so only their sum has a limit.
    ("virtqueue", None),
    ("device", None),
    ("gateway", None),
    ("link", None),
    ("replica", None),
    ("store", None),
    (DATA_PATH, Some([8_600, 11_200, 12_500, 14_700])),
    // These depend on the processor and the C library.
    ("checksums", None),
    ("copies", None),
    ("encryption", None),
    // These include idle wakeups, so they depend on the elapsed time.
    ("executor", None),
    ("background", None),
];
