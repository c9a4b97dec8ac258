//! Workloads of the gate. Each runs the server's code through its public interface, and checks the
//! result after the measured section.

mod company;
mod log;
mod netmaps;
mod noise;
mod relay;
mod relay_client;
mod runtime;
mod state;
mod streams;
mod tailnet;

use anyhow::{Context, Result};
use hydrascale_company::Company;

use self::tailnet::{Policy, Tailnet};
use crate::meter::Section;

/// Numbers of nodes. They are small because the setup also runs under callgrind.
const SIZES: [usize; 2] = [40, 120];

/// Returns the largest allowed exponent of a workload's costs in the number of nodes.
pub(crate) fn exponent_max(workload: &str) -> f64 {
    match workload {
        // The result has the same size in every tailnet; only the search trees get deeper.
        "register" | "full-map.isolated" => 0.3,
        // The audience has the same size in every tailnet.
        "rule.isolated" | "rename.isolated" | "online.isolated" => 0.3,
        "join.isolated" | "leave.isolated" => 0.3,
        // No stream wakes, and the policy engine reads no other user and no node.
        "user.isolated" | "group.isolated" => 0.3,
        _ => 1.2,
    }
}

/// Runs all workloads.
pub(crate) fn run(company: Company) -> Result<Vec<Section>> {
    let mut sections = vec![runtime::run(noise::seal()).context("noise")?];
    for nodes in SIZES {
        let measured = runtime::run(async move {
            let mut tailnet = Tailnet::new(nodes, Policy::AllowAll).await?;
            let load = state::load(&tailnet).await?;
            Ok([load, state::register(&mut tailnet).await?])
        });
        sections.extend(measured.with_context(|| format!("state of {nodes} nodes"))?);
        for policy in [Policy::AllowAll, Policy::Isolated] {
            let measured = runtime::run_in_turns(netmaps::run(nodes, policy));
            let name = || format!("netmaps of {nodes} nodes, {}", policy.name());
            sections.extend(measured.with_context(name)?);
        }
    }
    sections.extend(runtime::run_in_turns(company::run(company)).context("company")?);
    // Last, so that no other section counts the end of its threads.
    sections.push(runtime::run(relay::forward()).context("relay")?);
    Ok(sections)
}
