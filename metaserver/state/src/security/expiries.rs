//! When the cluster's CAs and the replicators' certificates expire.
//!
//! The leader and the replicators read the dates and record them here, so that health checks parse no certificates, and
//! a warning outlasts a change of leader.

use crate::limits::SITE_REPORT_LIFE_MS;
use crate::machine::{Change, EXPIRIES, SiteExpiry, State, validate_name};
use levee_proto::api::{Authority, Problem, ReportSiteCertificate};
use serde::{Deserialize, Serialize};

/// Records when a trusted CA expires, and forgets retired ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordCaExpiry {
    pub id: String,
    pub expires_ms: u64,
}

impl Change for RecordCaExpiry {
    type Answer = ();
    const LEVEL: u32 = EXPIRIES;
    const TAKES_KEY: bool = false;

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        state.tables.expiries.authorities.insert(self.id.clone(), self.expires_ms);
        let trusted = state.ca_expiries().filter_map(|(ca, expires_ms)| Some((ca.id.clone(), expires_ms?)));
        state.tables.expiries.authorities = trusted.collect();
        Ok(())
    }
}

impl Change for ReportSiteCertificate {
    type Answer = ();
    const LEVEL: u32 = EXPIRIES;
    const TAKES_KEY: bool = false;

    fn validate(&self) -> Result<(), Problem> {
        validate_name("node", &self.node)
    }

    fn apply(&self, state: &mut State) -> Result<(), Problem> {
        let (node, reported_ms) = (state.node_id(&self.node)?, state.clock_ms());
        let sites = &mut state.tables.expiries.sites;
        sites.retain(|node, _| state.tables.nodes.contains_key(node));
        sites.insert(node, SiteExpiry { expires_ms: self.expires_ms, reported_ms });
        Ok(())
    }
}

impl State {
    /// The trusted CAs, the older one first, each with its expiry if that is recorded.
    pub fn ca_expiries(&self) -> impl Iterator<Item = (&Authority, Option<u64>)> {
        let trusted = self.tables.security.iter().flat_map(|security| &security.trust.authorities);
        trusted.map(|ca| (ca, self.tables.expiries.authorities.get(&ca.id).copied()))
    }

    /// The name of each replicator's node, and when its certificates expire. A replicator that was shut down drops out.
    pub fn site_expiries(&self, now_ms: u64) -> impl Iterator<Item = (&str, u64)> {
        let sites = self.tables.expiries.sites.iter();
        let recent = sites.filter(move |(_, site)| now_ms.saturating_sub(site.reported_ms) < SITE_REPORT_LIFE_MS);
        recent.filter_map(|(node, site)| Some((self.node(*node)?.name.as_str(), site.expires_ms)))
    }
}
