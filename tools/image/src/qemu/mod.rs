//! Formats and protocols that QEMU decodes for us: VMDK, VHDX, VDI, and NBD with TLS.
//!
//! ```text
//!  ReadFile ──relay.rs (NBD)──▶ qemu-nbd ──client.rs (NBD)──▶ QemuImage
//! ```
//!
//! QEMU opens whatever file an image names, so it never gets the path of one. A single file is relayed to it over a
//! socket, without a backing file; `vmdk.rs` deals with extents.

mod client;
mod image;
mod nbd;
mod process;
mod relay;
mod server;
mod vmdk;

pub(crate) use image::QemuImage;
pub(crate) use server::connect;
pub use server::{NbdAddress, NbdExport};
