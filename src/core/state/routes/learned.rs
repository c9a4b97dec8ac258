//! Routes that a node advertises because it is an app connector.
//!
//! A client advertises them like any subnet route. They are remembered, so that they can end with
//! their application although the client continues to advertise them.

mod apply;

use std::collections::BTreeSet;

use hydrascale_proto::state::v1;
use hydrascale_types::Timestamp;
use ipnet::{AddrParseError, IpNet};

/// Maximum number of domains that are stored for a connector, which keeps its row small. The removal
/// of further ones is left to the connector.
pub const LEARNED_DOMAINS_MAX: usize = 1024;

/// Learned routes of a node, and the domains that it serves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LearnedRoutes {
    /// Routes that the node has advertised for an application, whether or not they are approved.
    pub routes: BTreeSet<IpNet>,
    /// Domains of its applications.
    pub domains: BTreeSet<String>,
    /// Time at which the node last lost a domain.
    pub domain_removed_at: Option<Timestamp>,
}

impl From<&LearnedRoutes> for v1::LearnedRoutes {
    fn from(learned: &LearnedRoutes) -> Self {
        Self {
            routes: learned.routes.iter().map(ToString::to_string).collect(),
            domains: learned.domains.iter().cloned().collect(),
            domain_removed_at_ms: learned.domain_removed_at.map(|at| at.unix_ms()),
        }
    }
}

impl TryFrom<&v1::LearnedRoutes> for LearnedRoutes {
    type Error = AddrParseError;

    fn try_from(row: &v1::LearnedRoutes) -> Result<Self, AddrParseError> {
        let routes = row.routes.iter().map(|route| route.parse());
        Ok(Self {
            routes: routes.collect::<Result<_, _>>()?,
            domains: row.domains.iter().cloned().collect(),
            domain_removed_at: row.domain_removed_at_ms.map(Timestamp::from_unix_ms),
        })
    }
}
