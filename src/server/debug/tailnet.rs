//! Pages about the tailnet as a whole.

use std::collections::BTreeMap;

use hydrascale_state::{MAX_PENDING_LOGINS, RouteTable, State};
use hydrascale_types::NodeId;
use serde_json::json;

use super::view::{Rendered, View, pretty};

pub(super) fn overview(view: &View) -> Rendered {
    let state = &view.input.state;
    let total = state.node_count();
    let online = state.nodes().filter(|node| state.is_connected(node)).count();
    let expired = state.nodes().filter(|node| node.is_expired(view.now)).count();
    let ephemeral = state.nodes().filter(|node| node.ephemeral).count();
    let mut users = BTreeMap::<&str, usize>::new();
    for node in state.nodes() {
        let user = node.user_id.filter(|_| !node.is_tagged()).and_then(|id| state.user(id));
        *users.entry(user.map_or("tagged-devices", |user| &user.name)).or_default() += 1;
    }
    let user_count = state.users().count();
    let regions = view.input.derp_map().regions.unwrap_or_default().len();
    let routes = primary_routes(state).len();
    let mut text = format!(
        "Nodes: {total} total\n  - Online: {online}\n  - Expired: {expired}\n  \
         - Ephemeral: {ephemeral}\n\nUsers: {user_count} total\n"
    );
    for (name, nodes) in &users {
        text += &format!("  - {}: {nodes} nodes\n", name.escape_debug());
    }
    let mut policy = json!({"mode": view.config.policy.mode});
    text += &format!("\nPolicy:\n  - Mode: {}\n", policy["mode"].as_str().unwrap_or_default());
    if let Some(path) = &view.config.policy.path {
        policy["path"] = path.to_string_lossy().into();
        text += &format!("  - Path: {}\n", path.display());
    }
    text += &format!("\nDERP: {regions} regions configured\n\nPrimary Routes: {routes} active\n");
    let value = json!({
        "nodes": {"total": total, "online": online, "expired": expired, "ephemeral": ephemeral},
        "users": users,
        "total_users": user_count,
        "policy": policy,
        "derp": {"configured": regions > 0, "regions": regions},
        "primary_routes": routes,
    });
    Ok(view.either(&value, text))
}

/// Shows the configuration in effect, without credentials.
pub(super) fn config(view: &View) -> Rendered {
    Ok(pretty(&view.config.dump()))
}

pub(super) fn derp(view: &View) -> Rendered {
    let regions = view.input.derp_map().regions.unwrap_or_default();
    let mut text = format!("Total Regions: {}\n", regions.len());
    let mut value = json!({"configured": !regions.is_empty(), "total_regions": regions.len()});
    for (id, region) in regions {
        let name = region.region_name;
        text += &format!("\nRegion {id}: {name}\n  - Nodes: {}\n", region.nodes.len());
        let mut relays = Vec::new();
        for relay in region.nodes {
            let (name, host) = (relay.name, relay.host_name);
            let (port, stun) = (relay.derp_port, relay.stun_port);
            text += &format!("    - {name} ({host}:{port})\n      STUN: {stun}\n");
            relays.push(
                json!({"name": name, "hostname": host, "derp_port": port, "stun_port": stun}),
            );
        }
        value["regions"][id.to_string()] =
            json!({"region_id": id, "region_name": name, "nodes": relays});
    }
    Ok(view.either(&value, text))
}

pub(super) fn routes(view: &View) -> Rendered {
    let state = &view.input.state;
    let mut available = BTreeMap::<_, Vec<_>>::new();
    for node in state.nodes().filter(|node| state.is_connected(node)) {
        for route in &node.approved_routes {
            if node.hostinfo.advertises(route) {
                available.entry(node.id).or_default().push(route);
            }
        }
    }
    let primary = primary_routes(state);
    let lines = primary.iter().map(|(route, id)| format!("{route}: {id}\n"));
    let value = json!({
        "available_routes": available,
        "primary_routes": primary,
        "unhealthy_nodes": state.failing_routers().collect::<Vec<_>>(),
    });
    Ok(view.either(&value, lines.collect()))
}

/// Shows no auth id: it is the secret of its login.
pub(super) fn logins(view: &View) -> Rendered {
    let state = &view.input.state;
    let seconds = state.settings().map_or(0, |settings| settings.login_ttl.as_secs());
    Ok(pretty(&json!({
        "type": "replicated",
        "expiration": format!("{}m{}s", seconds / 60, seconds % 60),
        "max_entries": MAX_PENDING_LOGINS,
        "current_len": state.pending_logins().count(),
        "status": "active",
    })))
}

fn primary_routes(state: &State) -> BTreeMap<String, NodeId> {
    let table = RouteTable::of(state);
    let mut routes = BTreeMap::new();
    for node in state.nodes().filter(|node| state.is_connected(node)) {
        let is_for_all = |route: &&_| !table.regional().prefers_other(None, **route, node.id);
        routes.extend(
            table
                .primary(node.id)
                .iter()
                .filter(is_for_all)
                .map(|route| (route.to_string(), node.id)),
        );
    }
    routes
}
