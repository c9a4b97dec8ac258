//! Clusters whose replicas are on different continents.

mod balancers;
mod leader;
mod network;
mod outage;
mod paths;
mod raft;
mod routers;
mod writes;

use hydrascale_kit::Group;

pub(crate) fn group() -> Group {
    Group::new("regions")
        .release(leader::release())
        .weekly(raft::weekly())
        .ci(writes::ci())
        .release(writes::release())
        .release(balancers::release())
        .ci(outage::ci())
        .release(outage::release())
        // The test network itself.
        .ci(network::ci())
        .release(network::release())
        // Subnet routers and relays.
        .release(routers::release())
        // Endpoints, home relays and new nodes.
        .ci(paths::ci())
        .release(paths::release())
}
