//! The git commit that a program is built from.
//!
//! A macro, not a build script: after a commit, cargo then recompiles only the `main.rs` that uses it, and not the
//! package's library.
#![forbid(unsafe_code)]

use proc_macro::TokenStream;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Expands to an `Option<&'static str>`: `LEVEE_COMMIT` if that is set at build time, else the abbreviated commit of
/// the checkout, else `None`.
#[proc_macro]
pub fn commit(_: TokenStream) -> TokenStream {
    let commit = git(&["rev-parse", "--short=8", "HEAD"]);
    // Including these files makes cargo watch them. The reflog grows with every commit and checkout.
    let uses_git = std::env::var_os("LEVEE_COMMIT").is_none();
    let watched = ["HEAD", "logs/HEAD"].into_iter().filter(|_| uses_git).filter_map(git_file);
    let includes: String = watched.map(|path| format!("const _: &[u8] = include_bytes!({path:?});")).collect();
    format!("{{ {includes} option_env!(\"LEVEE_COMMIT\").or({commit:?}) }}").parse().expect("a valid expression")
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn git_file(name: &str) -> Option<PathBuf> {
    Some(root().join(git(&["rev-parse", "--git-path", name])?)).filter(|path| path.is_file())
}

/// `None` in an unpacked source archive, even if that lies within another project's checkout.
fn git(arguments: &[&str]) -> Option<String> {
    if !root().join(".git").exists() {
        return None;
    }
    let output = Command::new("git").current_dir(root()).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_string())
}
