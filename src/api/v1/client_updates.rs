//! Routes that update the clients of nodes. The caller decides on the order, and waits.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use hydrascale_api_types::NoBody;
use hydrascale_api_types::nodes::updates::{
    ClientList, LIST_CLIENTS, NodeClient, UPDATE_CLIENT, UpdateRequest, UpdateResponse,
};
use hydrascale_maps::c2n::split_answer;
use hydrascale_state::{Availability, Node, State};
use hydrascale_types::{NodeId, Release};
use ipnet::IpNet;
use serde::Deserialize;

use super::c2n::{ANSWER_TIMEOUT, quoted};
use super::nodes::find;
use crate::blocking::run_blocking;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::{Path, Routes};

/// Maximum number of other routers that are asked before a router's update.
const STANDBYS_MAX: usize = 16;
const NOT_ALLOWED: &str =
    "it does not allow remote updates: run `tailscale set --auto-update` on it, or update it there";
const NOT_SUPPORTED: &str = "its client cannot update itself: update it through its app store, \
                             package manager or container image";

pub(crate) fn routes() -> Routes {
    Routes::default().serve(LIST_CLIENTS, list).serve(UPDATE_CLIENT, update)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ClientList> {
    let params = call.params()?;
    let allow_outage = params.flag("allowOutage")?;
    let parse = |id: &str| parse_id(id.trim(), "query.nodeIds").map(NodeId);
    let ids = params.text("nodeIds").map(|list| list.split(',').map(parse).collect());
    let ids: Option<BTreeSet<NodeId>> = ids.transpose()?;
    let state = call.state();
    run_blocking(move || {
        let nodes: Vec<&Node> = match &ids {
            Some(ids) => ids.iter().filter_map(|id| Some(&**state.node(*id)?)).collect(),
            None => state.nodes().map(|node| &**node).collect(),
        };
        let routers = Routers::of(&state, &nodes, allow_outage);
        let describe = |node: &Node| NodeClient {
            node_id: node.id.0,
            name: node.given_name.clone(),
            version: Release::parse(&node.hostinfo.ipn_version)
                .map(|release| release.to_string())
                .unwrap_or_default(),
            online: state.is_connected(node),
            subnets: subnets(node).map(|subnet| subnet.to_string()).collect(),
            obstacle: obstacle(&state, node, &routers),
        };
        ClientList { clients: nodes.into_iter().map(describe).collect() }
    })
    .await
}

async fn update(call: Call, [id]: Path<1>, body: UpdateRequest) -> ApiResult<UpdateResponse> {
    let state = call.state();
    let node = find(&state, &id)?;
    let mut routers = Routers::of(&state, &[node], body.allow_outage);
    if obstacle(&state, node, &routers).is_none() {
        routers.keep_idle(&call, &state, node.id).await;
    }
    if let Some(reason) = obstacle(&state, node, &routers) {
        return Ok(UpdateResponse { refusal: Some(reason) });
    }
    let answer = call.streams().c2n().ask(node, "POST /update", ANSWER_TIMEOUT).await;
    Ok(UpdateResponse { refusal: answer.ok().and_then(|http| refusal(&http)) })
}

/// Exit routes do not count, because each client chooses one exit node.
fn subnets(node: &Node) -> impl Iterator<Item = IpNet> {
    node.active_routes().filter(|route| route.prefix_len() > 0)
}

/// Working routers of the subnets that must not lose their last one.
struct Routers(BTreeMap<IpNet, BTreeSet<NodeId>>);

impl Routers {
    fn of(state: &State, updated: &[&Node], allow_outage: bool) -> Self {
        let protected = updated.iter().filter(|_| !allow_outage).flat_map(|node| subnets(node));
        let mut routers = BTreeMap::from_iter(protected.map(|subnet| (subnet, BTreeSet::new())));
        if !routers.is_empty() {
            let works = |node: &Node| {
                state.is_connected(node) && state.availability(node.id) == Availability::Healthy
            };
            for node in state.nodes().filter(|node| !node.approved_routes.is_empty() && works(node))
            {
                for subnet in subnets(node) {
                    routers.entry(subnet).and_modify(|ids| ids.extend([node.id]));
                }
            }
        }
        Self(routers)
    }

    /// Keeps the routers that answer and are not installing an update, which another caller may have
    /// started.
    async fn keep_idle(&mut self, call: &Call, state: &State, updated: NodeId) {
        let others = BTreeSet::from_iter(self.0.values().flatten().filter(|id| **id != updated));
        let nodes = others.into_iter().take(STANDBYS_MAX).filter_map(|id| state.node(*id));
        let answers = nodes.map(async |node| {
            let http = call.streams().c2n().ask(node, "GET /update", ANSWER_TIMEOUT).await.ok()?;
            parse(&http).is_none_or(|status| !status.started).then_some(node.id)
        });
        let idle =
            BTreeSet::from_iter(join_all(Vec::from_iter(answers)).await.into_iter().flatten());
        self.0.values_mut().for_each(|ids| ids.retain(|id| idle.contains(id)));
    }

    fn only_subnet_of(&self, node: &Node) -> Option<IpNet> {
        let is_alone = |ids: &BTreeSet<NodeId>| ids.iter().all(|id| *id == node.id);
        subnets(node).find(|subnet| self.0.get(subnet).is_some_and(is_alone))
    }
}

fn obstacle(state: &State, node: &Node, routers: &Routers) -> Option<String> {
    if !node.hostinfo.allows_update {
        Some(NOT_ALLOWED.to_owned())
    } else if !state.is_connected(node) {
        Some("it is offline: try again when it is connected".to_owned())
    } else {
        let subnet = routers.only_subnet_of(node)?;
        Some(format!(
            "no other router of {subnet} is ready to take over: start one, or allow an outage"
        ))
    }
}

/// `tailcfg.C2NUpdateResponse`
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct UpdateStatus {
    err: String,
    enabled: bool,
    supported: bool,
    started: bool,
}

/// Returns `None` for a client that was built without an updater.
fn parse(http: &[u8]) -> Option<UpdateStatus> {
    let (_, body) = split_answer(http).filter(|(status, _)| *status == 200)?;
    serde_json::from_slice(body).ok()
}

fn refusal(http: &[u8]) -> Option<String> {
    match parse(http) {
        Some(UpdateStatus { started: true, .. }) => None,
        None | Some(UpdateStatus { supported: false, .. }) => Some(NOT_SUPPORTED.to_owned()),
        Some(UpdateStatus { enabled: false, .. }) => Some(NOT_ALLOWED.to_owned()),
        // The node is about to restart, so the caller must wait for it.
        Some(status) if status.err == "update already started" => None,
        Some(status) => Some(format!("its client has refused: {}", quoted(&status.err))),
    }
}

#[cfg(test)]
mod tests {
    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use hydrascale_state::testing::op;
    use serde_json::json;
    use tower::ServiceExt as _;

    use super::*;
    use crate::Access;
    use crate::testing::TestTailnet;

    #[test]
    fn each_answer_of_a_client_is_a_start_or_has_a_reason() {
        let of = |status: u16, body: &str| {
            refusal(format!("HTTP/1.1 {status} X\r\n\r\n{body}").as_bytes()).unwrap_or_default()
        };
        let failed = |error: &str| {
            of(200, &json!({"Enabled": true, "Supported": true, "Err": error}).to_string())
        };
        assert_eq!(of(200, r#"{"Enabled":true,"Supported":true,"Started":true}"#), "");
        assert_eq!(failed("update already started"), "");
        assert_eq!(of(200, r#"{"Err":"not enabled","Supported":true}"#), NOT_ALLOWED);
        assert_eq!(of(200, r#"{"Err":"not supported","Enabled":true}"#), NOT_SUPPORTED);
        assert_eq!(of(400, "unknown c2n path"), NOT_SUPPORTED);
        assert_eq!(failed("busy\u{1b}[2J"), "its client has refused: \"busy\\u{1b}[2J\"");
    }

    #[tokio::test]
    async fn every_list_follows_the_recommended_version() {
        let mut tailnet = TestTailnet::new().await;
        for (id, version) in [(1, "1.98.10-t0a"), (2, "1.102.5"), (3, "0.3.1")] {
            tailnet.node(&format!("user{id}"), &format!("node{id}"), &[]).await;
            let hostinfo = json!({"IPNVersion": version}).to_string();
            tailnet.propose(op::report_hostinfo(id, &hostinfo)).await;
        }
        // One router, because it holds the cached lists.
        let router = tailnet.router(Access::LocalTrust);
        let fetch = async |method: &str, path: &str| {
            let request = Request::builder().method(method).uri(path).body(Body::from("{}"));
            let response = router.clone().oneshot(request.unwrap()).await.unwrap();
            let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
            String::from_utf8(body.into()).unwrap()
        };
        for (key, version, outdated) in [
            ("recommended", "1.98.10", 0),
            ("recommended", "1.102.5", 1),
            ("minimum", "1.104.0", 2),
        ] {
            let number = Release::parse(version).map(Release::to_number);
            tailnet
                .propose(op::change_setting(&format!("node.client_version.{key}"), number))
                .await;
            let advice = format!(r#""recommendedVersion":"{version}""#);
            for (method, path, text) in [
                ("GET", "/api/v1/node", advice.as_str()),
                ("POST", "/api/v1/inventory", &advice),
                ("GET", "/api/v2/tailnet/-/devices", r#""updateAvailable":true"#),
            ] {
                let body = fetch(method, path).await;
                assert_eq!(body.matches(text).count(), outdated, "{path}: {body}");
            }
        }
    }
}
