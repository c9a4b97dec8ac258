//! Names and addresses for `/bootstrap-dns`, on the client port and on the relay: the names of the
//! control plane and of the replicas' relays.

use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_cluster::{Applied, AppliedChange, Cluster};
use hydrascale_relay::derp::{NameSource, Names, ResolvedNames};
use hydrascale_state::State;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Starts the tasks that follow the DERP map and resolve the names without literal addresses.
pub(crate) fn spawn(
    server_host: &str,
    cluster: &Cluster,
    tasks: &mut JoinSet<()>,
) -> Arc<ResolvedNames> {
    let mut changes = cluster.subscribe();
    let cluster = cluster.clone();
    let server_host = server_host.to_owned();
    let (wanted, names) = watch::channel(names(&cluster.state(), &server_host));
    tasks.spawn(async move {
        loop {
            match changes.recv().await {
                Ok(applied) if !changes_derp_map(&applied) => {}
                Ok(_) | Err(RecvError::Lagged(_)) => {
                    let now = self::names(&cluster.state(), &server_host);
                    wanted.send_if_modified(|known| {
                        let differs = *known != now;
                        *known = now;
                        differs
                    });
                }
                Err(RecvError::Closed) => return,
            }
        }
    });
    Arc::new(ResolvedNames::spawn(names, tasks))
}

fn changes_derp_map(applied: &Applied) -> bool {
    match &applied.change {
        AppliedChange::Reset => true,
        AppliedChange::Change(change) => change.derp_map,
    }
}

/// Returns every name that a client may have to resolve, with its addresses from the DERP map. The
/// map's addresses are valid for relays only: the control plane's name is also resolved if a relay
/// has the same name.
fn names(state: &State, server_host: &str) -> Names {
    let mut names = Names::new();
    let mut regions = state.derp_map().regions.unwrap_or_default();
    // An outside map could add addresses to the control plane's name, or have internal names resolved
    // and published.
    for (_, id) in state.outside_region_ids() {
        regions.remove(&id);
    }
    for relay in regions.values().flat_map(|region| &region.nodes) {
        let source = names.entry(lower(&relay.host_name)).or_default();
        // The map has "none" as address of a disabled family.
        let literals = [&relay.ipv4, &relay.ipv6].map(|text| text.parse::<IpAddr>().ok());
        for literal in literals.into_iter().flatten() {
            if !source.given.contains(&literal) {
                source.given.push(literal);
            }
        }
    }
    for source in names.values_mut() {
        source.resolve = source.given.is_empty();
    }
    let control: &mut NameSource = names.entry(lower(server_host)).or_default();
    control.resolve = true;
    names
}

fn lower(name: &str) -> String {
    name.trim_end_matches('.').to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{DerpSource, SetDerpSources};
    use hydrascale_state::testing::Tailnet;

    use super::*;

    #[test]
    fn the_names_are_those_of_the_control_plane_and_of_all_relays() {
        let mut net = Tailnet::new();
        net.start_replica(1);
        net.start_replica(2);
        let found = names(&net.state, "Hydra.Example.");
        let expected: Names = [
            ("hydra.example".to_owned(), source(&[], true)),
            ("r1.example.com".to_owned(), source(&["192.0.2.1"], false)),
            ("r2.example.com".to_owned(), source(&["192.0.2.2"], false)),
        ]
        .into();
        assert_eq!(found, expected);
    }

    #[test]
    fn a_relay_under_the_control_planes_name_does_not_hide_the_control_plane() {
        let mut net = Tailnet::new();
        net.start_replica(1);
        let found = names(&net.state, "r1.example.com");
        let expected: Names = [("r1.example.com".to_owned(), source(&["192.0.2.1"], true))].into();
        assert_eq!(found, expected);
    }

    #[test]
    fn an_outside_map_neither_redirects_the_control_plane_nor_has_names_resolved() {
        let relays =
            r#"{"HostName":"hydra.example","IPv4":"192.0.2.9"},{"HostName":"db.internal"}"#;
        let sources = vec![DerpSource {
            name: "https://maps.example".to_owned(),
            regions_json: format!(r#"{{"1":{{"Nodes":[{relays}]}}}}"#),
        }];
        let mut net = Tailnet::new();
        net.ok(SetDerpSources { sources });
        let expected: Names = [("hydra.example".to_owned(), source(&[], true))].into();
        assert_eq!(names(&net.state, "hydra.example"), expected);
    }

    fn source(given: &[&str], resolve: bool) -> NameSource {
        NameSource { given: given.iter().map(|text| text.parse().unwrap()).collect(), resolve }
    }
}
