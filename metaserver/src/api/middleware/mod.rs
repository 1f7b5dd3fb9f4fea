//! The layers that a request passes before its handler.

pub mod access;
pub mod audit;
pub mod authenticate;
pub mod forward;
pub mod limit;
pub mod scope;
pub mod trace;
pub mod validate;
