//! What daemons report, and what follows from it. In the leader's memory only: it is worthless after seconds.

pub mod bulk;
pub mod census;
pub mod damage;
pub mod free_space;
pub mod fullness;
pub mod grants;
pub mod io_shares;
pub mod load_history;
pub mod node_condition;
pub(crate) mod outdated;
pub mod packs;
mod reachability;
pub mod reports;
mod room;
pub mod successor;
pub mod target_choices;
