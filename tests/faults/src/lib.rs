//! Real clusters under faults and hostile input.
//!
//! - [`faults`]: a cluster under verified load while faults are injected, chosen by a seed.
//! - [`fuzz`]: a cluster whose ports are sent random and mutated messages.

pub mod faults;
pub mod fuzz;
mod limits;
