//! The part of the cluster status that follows from the netmaps of nodes.

use std::collections::BTreeMap;

use hydrascale_api_types::cluster::ClusterReport;
use hydrascale_findings::{Finding, FindingCode};
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_netmap::NetmapInput;

/// Maximum number of nodes that are named for one kind of problem.
const NODES_MAX: usize = 10;

pub(super) fn add_findings(report: &mut ClusterReport, streams: &MapStreams) {
    let input = streams.newest_netmap_input();
    let config = streams.config();
    for (node, value) in input.refused_netmaps(&config.dns).take(NODES_MAX) {
        let problem = format!(
            "node {} ({}) runs Tailscale's Rust client, which rejects its netmap because {value}",
            node.id, node.given_name
        );
        let subject = format!("node {}", node.id);
        report.add_findings([Finding::new(FindingCode::NetmapRefused, subject, problem)]);
    }
    add_funnel_problems(report, &input);
}

/// Adds one line for each kind of problem. That of a single node is only a notice: any user can turn
/// Funnel on, and only that user can turn it off.
fn add_funnel_problems(report: &mut ClusterReport, input: &NetmapInput) {
    let mut by_problem: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (id, problem) in input.funnel_problems() {
        let nodes = by_problem.entry(problem).or_default();
        nodes.extend(input.state.node(id));
    }
    for (problem, nodes) in by_problem {
        let names = nodes.iter().take(NODES_MAX);
        let names = Vec::from_iter(names.map(|node| format!("{} ({})", node.given_name, node.id)))
            .join(", ");
        let count = nodes.len();
        let text = problem.text();
        let line = format!("Funnel does not work for {names} ({count} in total). {text}");
        match problem.is_of_ingresses() {
            true => report.add_findings([Finding::new(
                FindingCode::FunnelUnavailable,
                "Funnel",
                line.trim_end_matches('.'),
            )]),
            false => report.notices.push(line),
        }
    }
}
