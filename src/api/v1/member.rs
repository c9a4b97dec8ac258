//! Routes under `/me`. They tell a user nothing about other nodes that their own netmaps lack, so a
//! foreign node gets the answer for one that does not exist.

mod explain;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_api_types::member::{
    self as endpoints, Destination, OwnDeletedNode, OwnNode, OwnNodes, Reachable,
};
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_cluster::ProposeError;
use hydrascale_netmap::NetmapInput;
use hydrascale_netmap::dns::{node_name, service_name};
use hydrascale_policy::FailedPostures;
use hydrascale_policy::explain::FailedPosture;
use hydrascale_proto::state::v1::{RefusalCode, RenameNode};
use hydrascale_state::{Node, State};
use hydrascale_types::{NodeId, Timestamp};

use super::nodes::{AT_ONCE, propose_expiry};
use crate::blocking::run_blocking;
use crate::body::parse_id;
use crate::call::Call;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

/// Maximum number of destinations in a response: more than a person reads without a filter.
const DESTINATIONS_MAX: usize = 200;
/// Time before the expiry of a key from which it is listed as a problem.
const EXPIRY_NOTICE: Duration = Duration::from_hours(7 * 24);

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_OWN_NODES, list)
        .serve(endpoints::RENAME_OWN_NODE, rename)
        .serve(endpoints::EXPIRE_OWN_NODE, expire)
        .serve(endpoints::DELETE_OWN_NODE, delete)
        .serve(endpoints::LIST_REACHABLE, reachable)
        .serve(endpoints::EXPLAIN_OWN, explain::explain)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<OwnNodes> {
    let input = call.netmap_input().await?;
    let config = call.streams().config();
    let now = call.now();
    let state = &input.state;
    let user = call.caller().person()?.id;
    let shared = Arc::clone(&input);
    let postures = run_blocking(move || shared.engine.failed_postures(user)).await?;
    let nodes = state.nodes_by_user(user).map(|node| OwnNode {
        id: node.id.to_string(),
        name: node.given_name.clone(),
        dns_name: dns_name(node, &config.dns.base_domain),
        addresses: super::nodes::addresses(node),
        os: node.hostinfo.os.clone(),
        online: state.is_connected(node),
        last_seen: state.disconnected_since(node).unwrap_or(now),
        expiry: node.expires_at,
        problems: problems(&input, node, postures.get(&node.id), now),
    });
    // The input of netmaps does not follow changes of the journal.
    let current = call.state();
    let deleted = current.deleted_nodes_of(user).map(|deleted| OwnDeletedNode {
        id: deleted.row.id.to_string(),
        name: deleted.row.given_name,
        deleted_at: deleted.deleted_at,
    });
    let logging = state.settings().filter(|settings| settings.connection_logs);
    Ok(OwnNodes {
        logs_connections: logging.is_some(),
        logs_internet_destinations: logging.is_some_and(|settings| settings.internet_destinations),
        nodes: nodes.collect(),
        deleted: deleted.collect(),
        login_server: call.server_url().to_owned(),
    })
}

fn dns_name(node: &Node, base_domain: &str) -> String {
    node_name(node, base_domain).trim_end_matches('.').to_owned()
}

fn problems(
    input: &NetmapInput,
    node: &Node,
    postures: Option<&FailedPostures>,
    now: Timestamp,
) -> Vec<String> {
    let is_expired = node.is_expired(now);
    let is_expiring = !is_expired && node.is_expired(now.saturating_add(EXPIRY_NOTICE));
    let causes = [
        (is_expired, "Its key has expired. Log in again on the node."),
        (is_expiring, "Its key expires within a week. Log in again on the node to renew it."),
        (node.awaits_approval, "It is waiting for approval. Ask an administrator to approve it."),
        (
            input.state.lock().locks_out(node),
            "It is not signed for Tailnet Lock. Ask an administrator to sign it.",
        ),
        (
            postures.is_some_and(|failed| failed.is_partial),
            "It may fail security requirements that are not listed here. Ask an administrator.",
        ),
    ];
    let known = causes.into_iter().filter(|cause| cause.0).map(|cause| cause.1.to_owned());
    let shown = postures.into_iter().flat_map(|failed| &failed.shown);
    known.chain(shown.map(posture_problem)).collect()
}

fn posture_problem(posture: &FailedPosture) -> String {
    let conditions = posture.conditions.iter().map(|condition| {
        let actual = condition.actual.as_deref().unwrap_or("not set");
        format!("{} (currently {actual})", condition.condition)
    });
    let conditions = Vec::from_iter(conditions).join(", and ");
    let advice = posture.message.as_deref().map_or_else(
        || "Ask an administrator for help, and include these details".to_owned(),
        |message| format!("{message} Details"),
    );
    format!(
        "It does not meet a security requirement, so some access is blocked. {advice}: {} requires {conditions}.",
        posture.name
    )
}

async fn reachable(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Reachable> {
    let params = call.params()?;
    let input = call.netmap_input().await?;
    let config = call.streams().config();
    let now = call.now();
    let user = call.caller().person()?.id;
    let part = params.text("name").unwrap_or_default().to_ascii_lowercase();
    let list = run_blocking(move || {
        let domain = &config.dns.base_domain;
        let services =
            input.services_reached_by(user, now).into_iter().map(|service| Destination {
                name: service.name.clone(),
                dns_name: service_name(service, domain),
                online: None,
                ports: service.ports.clone(),
            });
        let nodes = input.nodes_reached_by(user, now).into_iter().map(|node| Destination {
            name: node.given_name.clone(),
            dns_name: dns_name(node, domain),
            online: Some(input.state.is_connected(node)),
            ports: Vec::new(),
        });
        let mut found =
            services.chain(nodes).filter(|destination| destination.name.contains(&part));
        Reachable {
            destinations: found.by_ref().take(DESTINATIONS_MAX).collect(),
            more: found.count() as u64,
        }
    });
    list.await
}

/// Returns the ID of one of the caller's nodes, even a deleted one. Apply checks the owner again.
fn own_node(state: &State, caller: &Caller, id: &str) -> ApiResult<u64> {
    let id = parse_id(id, "path.nodeId")?;
    let user = caller.person()?.id;
    let owner = match state.node(NodeId(id)) {
        Some(node) => node.user_id,
        None => state.deleted_node(NodeId(id)).and_then(|deleted| deleted.row.user_id),
    };
    match owner == Some(user) {
        true => Ok(id),
        false => Err(ApiError::not_found(format!("you have no node {id}"))),
    }
}

async fn rename(call: Call, [id, given_name]: Path<2>, _: NoBody) -> ApiResult<Empty> {
    let state = call.state_for([]);
    let op = RenameNode {
        node_id: own_node(&state, call.caller(), &id)?,
        given_name,
        follows_hostname: false,
    };
    call.propose(op).await.map_err(for_owner)?;
    Ok(Empty {})
}

async fn expire(mut call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let node_id = own_node(&call.state_for([]), call.caller(), &id)?;
    propose_expiry(&mut call, node_id, Some(AT_ONCE), false).await?;
    Ok(Empty {})
}

async fn delete(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let node_id = own_node(&call.state_for([]), call.caller(), &id)?;
    // The device may be lost, so no undo or restore must bring it back.
    let op = hydrascale_proto::state::v1::DeleteStolenNode { node_id, by_owner: true };
    call.propose(op).await.map_err(for_owner)?;
    Ok(Empty {})
}

/// Words a refusal for a node's owner. The usual texts say which node, service or rule has a name.
fn for_owner(error: ProposeError) -> ApiError {
    let ProposeError::Refused(refusal) = &error else {
        return error.into();
    };
    let is = |start| refusal.reason.starts_with(start);
    if is("limit_keeps_") {
        let detail =
            "this would override an administrator's decision about the node: ask an administrator";
        ApiError::new(ErrorKind::Forbidden, detail)
    } else if is("caller_")
        || is("policy_changed")
        || refusal.code() == RefusalCode::NotFound
        || refusal.code() == RefusalCode::Invalid && !is("label_reserved_")
    {
        error.into()
    } else {
        ApiError::new(ErrorKind::Conflict, "this name is not available: choose another")
    }
}
