//! Who belongs to the cluster, what each may do, and what was done.
//!
//! Keys, secrets and signatures are made outside: commands bring keys and hashes along, and the state decides.

pub mod audit;
pub mod authorities;
pub mod certificates;
pub mod expiries;
pub mod grants;
pub mod tokens;
