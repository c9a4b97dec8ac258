//! The part of the cluster status that follows from the netmaps of nodes.

use hydrascale_api_types::cluster::ClusterReport;
use hydrascale_maps::map_stream::MapStreams;

/// Maximum number of nodes that are named for one kind of problem.
const NODES_MAX: usize = 10;

pub(super) fn add_findings(report: &mut ClusterReport, streams: &MapStreams) {
    let (basis, config) = (streams.newest_basis(), streams.config());
    for (node, value) in basis.refused_netmaps(&config.dns).take(NODES_MAX) {
        report.warnings.push(format!(
            "node {} ({}) runs Tailscale's Rust client, which refuses its netmap, because {value}; \
             then restart its program",
            node.id, node.given_name
        ));
    }
}
