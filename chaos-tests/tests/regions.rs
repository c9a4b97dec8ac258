//! Clusters whose replicas are on different continents.

mod network;

use hydrascale_kit::Group;

pub(crate) fn group() -> Group {
    Group::new("regions")
        // The test network itself.
        .ci(network::ci())
        .release(network::release())
}
