//! Benchmarks of Levee, which drive the daemons through their sockets and the `levee` command.
//!
//! - [`benchmarks`]: what is measured.
//! - [`results`]: what the suite measured, as a file, a table and a page, and compared with an earlier result.

pub mod benchmarks;
mod device;
mod figures;
mod foreground;
mod plot;
pub mod results;
mod tmpfs;
