//! Generates the messages and servers of the protocol, without `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=csi.proto");
    let protocol = protox::compile(["csi.proto"], ["."])?;
    Ok(tonic_prost_build::configure().build_client(false).btree_map(".").compile_fds(protocol)?)
}
