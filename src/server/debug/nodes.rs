//! Pages about nodes and their map streams.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::response::IntoResponse;
use hydrascale_netmap::{Encoding, FullMapBuilder};
use hydrascale_state::{Node, RegisterMethod, State};
use serde_json::{Value, json};

use super::view::{Rendered, View, json, needs_node};

pub(super) fn store(view: &View) -> Rendered {
    let (state, engine) = (&view.input.state, &view.input.engine);
    if view.wants_json {
        return view.object(|node| (node.id.to_string(), describe(state, node)));
    }
    let mut by_class = BTreeMap::new();
    let lines = view.for_nodes(|Node { id, given_name, .. }| {
        let visible =
            by_class.entry(engine.class(*id)).or_insert_with(|| engine.class_peers(*id).count());
        let peers = visible.saturating_sub(usize::from(engine.sees(*id, *id)));
        Ok(format!("  - Node {id} ({given_name}): {peers} peers\n"))
    })?;
    let total = state.node_count();
    Ok(format!("Total Nodes: {total}\n\nPeer Relationships:\n{lines}").into_response())
}

/// Returns the fields of headscale's node, without the pre-auth key and the token for notifications.
fn describe(state: &State, node: &Node) -> Value {
    let user = node.user_id.and_then(|id| state.user(id));
    let mut hostinfo = node.full_hostinfo();
    hostinfo.push_device_token.clear();
    let method = match node.register_method {
        RegisterMethod::Unspecified => "",
        RegisterMethod::AuthKey => "authkey",
        RegisterMethod::Cli => "cli",
        RegisterMethod::Oidc => "oidc",
    };
    json!({
        "ID": node.id,
        "MachineKey": node.machine_key,
        "NodeKey": node.node_key,
        "DiscoKey": node.disco_key.unwrap_or_default(),
        "Endpoints": node.endpoints.iter().map(|endpoint| endpoint.addr).collect::<Vec<_>>(),
        "Hostinfo": hostinfo,
        "IPv4": node.ipv4,
        "IPv6": node.ipv6,
        "Hostname": node.hostname,
        "GivenName": node.given_name,
        "UserID": node.user_id,
        "User": user.map(|user| json!({
            "ID": user.id, "Name": user.name, "DisplayName": user.display_name, "Email": user.email,
        })),
        "RegisterMethod": method,
        "Tags": node.tags,
        "AuthKeyID": node.pre_auth_key_id,
        "Expiry": node.expires_at,
        "LastSeen": node.last_seen,
        "ApprovedRoutes": node.approved_routes,
        "CreatedAt": node.created_at,
        "IsOnline": state.is_connected(node),
    })
}

pub(super) fn streams(view: &View) -> Rendered {
    let mut nodes = BTreeMap::new();
    let mut text = String::new();
    let mut connected = 0;
    for stream in view.input.state.map_streams() {
        let id = stream.node_id;
        let replica = stream.replica.0;
        let is_open = stream.closed_at.is_none();
        let count = usize::from(is_open);
        connected += count;
        let status = if is_open { "connected" } else { "disconnected" };
        text += &format!("Node {id}:\t{status} ({count} connections), replica {replica}\n");
        nodes.insert(
            id,
            json!({"connected": is_open, "active_connections": count, "replica": replica}),
        );
    }
    text += &format!("\nSummary: {connected} connected, {} total\n", nodes.len());
    Ok(view.either(&json!({"connected_nodes": nodes, "total_nodes": nodes.len()}), text))
}

/// Shows the first message that a new map stream of the node would get.
pub(super) fn full_map(view: &View) -> Rendered {
    let node = view
        .selection
        .find(&view.input.state)?
        .ok_or_else(|| needs_node("this page shows the full map of one node"))?;
    let config = view.config.netmap();
    let builder = FullMapBuilder::new(Arc::clone(&view.input), view.now);
    let (message, peers) = builder.message(&config, node);
    let layout = builder.pages(node, &peers, Encoding::Raw);
    let pages = layout.iter().map(|(page, _)| builder.page(&config, node.id, page));
    let frame = FullMapBuilder::frame(&message, pages.collect(), Encoding::Raw);
    // A frame starts with its length.
    let map = String::from_utf8_lossy(&frame[size_of::<u32>()..]);
    Ok(json(format!("{{\"{}\": [{map}]}}\n", node.id)))
}
