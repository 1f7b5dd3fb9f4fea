//! Generates the code in `generated/` from `csi.proto`. It is committed, which spares every build the generator.
//!
//! Run it with `cargo run -p levee-csi --features generate --example generate`.

use sha2::{Digest, Sha256};
use std::fs;
use std::path::Path;

fn main() -> anyhow::Result<()> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let out = package.join("generated");
    let protocol = protox::compile(["csi.proto"], [package])?;
    tonic_prost_build::configure().build_client(false).btree_map(".").out_dir(&out).compile_fds(protocol)?;

    let hash = hex::encode(Sha256::digest(fs::read(package.join("csi.proto"))?));
    let file = out.join("csi.v1.rs");
    let code = fs::read_to_string(&file)?;
    Ok(fs::write(file, format!("// Generated from csi.proto (SHA-256 {hash}) by examples/generate.rs.\n{code}"))?)
}
