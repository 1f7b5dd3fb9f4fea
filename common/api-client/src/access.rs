//! What a client needs in order to use a secured cluster.

use levee_proto::api::{Authority, Secret};
use serde::{Deserialize, Serialize};

/// A token, and whom it may be shown to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    pub token: Secret,
    /// Ids of certificate authorities. The token is sent only to meta servers that one of them has signed for.
    pub authorities: Vec<String>,
}

impl Access {
    pub fn new(token: Secret, authorities: &[Authority]) -> Access {
        Access { token, authorities: authorities.iter().map(|authority| authority.id.clone()).collect() }
    }

    /// Whether it belongs to the cluster that has these authorities.
    pub fn trusts_any(&self, authorities: &[Authority]) -> bool {
        authorities.iter().any(|authority| self.authorities.contains(&authority.id))
    }
}
