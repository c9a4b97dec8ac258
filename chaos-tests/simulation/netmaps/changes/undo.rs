//! Property: an undoable command, followed by its undo, restores all netmaps.

use std::net::IpAddr;

use hydrascale_policy::references;
use hydrascale_proto::state::v1::Caller;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::settings::Setting;
use hydrascale_state::{Obstacle, State, UndoRequest};

use super::world::{Snapshot, World};
use crate::netmaps::netmap::{Netmap, Paths, Viewer};

impl World {
    /// Undoes an audit record and compares the netmaps. Returns false if nothing was undone.
    pub(super) async fn check_undo(
        &mut self,
        record: u64,
        before: &Snapshot,
        after: &Snapshot,
    ) -> Result<bool, String> {
        let state = after.state();
        if is_permanent(before.state(), state) {
            self.count("permanent changes");
            return Ok(false);
        }
        let changes = state.changes_of_record(record);
        let planned = state.plan_undo(&UndoRequest {
            changes: &changes,
            policy_references: state.undo_policy(&changes).map(|text| references(text, state)),
            caller: &Caller::default(),
            now: self.replica.cluster.now(),
            is_foreign: &|_| false,
        });
        let plan = planned.map_err(|refusal| format!("undo: it has no plan: {refusal:?}"))?;
        let obstacles = [plan.conflicts, plan.permanent].concat();
        if obstacles
            .iter()
            .any(|obstacle| is_expected(obstacle) || was_beyond_limit(obstacle, before.state()))
        {
            self.count("undos with an expected conflict");
            return Ok(false);
        } else if !obstacles.is_empty() {
            return Err(format!("undo: nothing has changed since, but it reports {obstacles:?}"));
        }
        for command in plan.commands {
            let proposed = self.propose(&Op::Undo(command)).await;
            proposed.map_err(|error| format!("undo: its plan is refused: {error}"))?;
        }
        // A running client reconnects by itself.
        for node in before.state().nodes() {
            if before.state().map_stream(node.id).is_some() && state.map_stream(node.id).is_none() {
                self.replica.connect(Viewer::of(node)).await;
            }
        }
        let restored = self.observe().await?;
        compare(&restored, before).map_err(|difference| {
            format!("undo: after reverting {:?}, {difference}", plan.reverted)
        })?;
        if compare(after, before).is_err() {
            self.count("undos that restored netmaps");
        }
        Ok(!changes.is_empty())
    }
}

/// An undo gives nothing back to a suspended user, assigns no tag that has left the policy, and
/// neither renames a node nor creates a service with a reserved name.
fn is_expected(obstacle: &Obstacle) -> bool {
    let reason = obstacle.refusal.reason.as_str();
    ["user_suspended", "undo_user_suspended", "tag_retired", "service_name_reserved"]
        .contains(&reason)
        || (reason.starts_with("label_reserved") && obstacle.subject.starts_with("name of"))
}

/// Lowering a limit or changing a prefix leaves existing objects alone, but an undo must obey the
/// new setting. Returns true if `before` already violated the setting that the obstacle names.
fn was_beyond_limit(obstacle: &Obstacle, before: &State) -> bool {
    let Some(settings) = before.settings() else { return false };
    let subject =
        before.nodes().find(|node| obstacle.subject.contains(&format!("node {} (", node.id.0)));
    let exceeds = |count: usize, max: u32| max != 0 && count > max as usize;
    match obstacle.refusal.reason.as_str() {
        "user_node_limit" => subject.and_then(|node| node.user_id).is_some_and(|user| {
            exceeds(before.nodes_by_user(user).count(), settings.nodes_per_user_max)
        }),
        "auth_key_node_limit" => subject.and_then(|node| node.pre_auth_key_id).is_some_and(|key| {
            let nodes = before.nodes().filter(|node| node.pre_auth_key_id == Some(key));
            exceeds(nodes.count(), settings.nodes_per_key_max)
        }),
        "address_not_allowed" | "service_address_not_allowed" => {
            match obstacle.refusal.arguments.first().and_then(|text| text.parse::<IpAddr>().ok()) {
                Some(IpAddr::V4(ip)) => settings.ipv4_prefix.is_none_or(|net| !net.contains(&ip)),
                Some(IpAddr::V6(ip)) => settings.ipv6_prefix.is_none_or(|net| !net.contains(&ip)),
                None => false,
            }
        }
        // The undo restores the former limit first, and compares the former value with it.
        "setting_beyond_limit" => {
            let [key, _, limit] = obstacle.refusal.arguments.as_slice() else { return false };
            Setting::from_key(key).is_some_and(|setting| {
                before.setting_limit(setting).is_some_and(|former| setting.format(former) == *limit)
            })
        }
        _ => false,
    }
}

/// Returns true if a change has deleted an ephemeral node, made a key expire sooner, or revoked
/// temporary access.
fn is_permanent(before: &State, after: &State) -> bool {
    let granted = |state: &State| state.users().flat_map(|user| user.temporary_groups()).count();
    if granted(after) < granted(before) {
        return true;
    }
    before.nodes().any(|old| match after.node(old.id) {
        None => old.ephemeral,
        Some(new) => {
            new.expires_at.is_some_and(|at| old.expires_at.is_none_or(|former| at < former))
        }
    })
}

fn compare(actual: &Snapshot, expected: &Snapshot) -> Result<(), String> {
    let [has, due] = [actual, expected].map(|side| Vec::from_iter(side.netmaps.keys()));
    if has != due {
        return Err(format!("the nodes are {has:?} instead of {due:?}"));
    }
    let state = expected.state();
    actual.netmaps.values().zip(expected.netmaps.values()).try_for_each(|(netmap, former)| {
        without_presence(netmap, state)
            .compare(Some(&without_presence(former, state)), Paths::Compared)
    })
}

/// Removes presence, the order of DNS records, and the choice among several routers or hosts, which does not fail back.
fn without_presence(netmap: &Netmap, state: &State) -> Netmap {
    let mut stripped = netmap.clone();
    let client = &mut stripped.client;
    if let Some(dns) = &mut client.dns {
        dns.extra_records.sort_by_key(|record| (record.name.clone(), record.value.clone()));
    }
    for node in client.peers.values_mut().chain(&mut client.node) {
        (node.online, node.last_seen) = (None, None);
        // A client reports its version when it reconnects, and `Created` has a hash of it.
        (node.cap, node.created) = (0, None);
        for routes in node.allowed_ips.iter_mut().chain([&mut node.primary_routes]) {
            routes.retain(|route| {
                let routers = state.nodes().filter(|router| {
                    router
                        .approved_routes
                        .iter()
                        .any(|subnet| subnet.prefix_len() > 0 && subnet.contains(route))
                });
                route.prefix_len() == 0 || routers.count() + host_count(state, route.addr()) < 2
            });
        }
    }
    stripped
}

fn host_count(state: &State, address: IpAddr) -> usize {
    let services = state.services();
    services.with_address(address).map_or(0, |service| {
        state.nodes().filter(|node| services.advertised(node.id, &service.name).is_some()).count()
    })
}
