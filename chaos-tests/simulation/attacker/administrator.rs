//! Actions of the administrator and of the identity provider, while the attacker works.

use std::time::Duration;

use hydrascale_proto::state::v1::refresh_user::Answer;
use hydrascale_state::Node;
use hydrascale_types::{NodeId, UserId};
use serde_json::json;

use super::decisions::Decision;
use super::devices::{ACCOUNT, profile};
use super::oracle::Step;
use super::policy::{OLD_TAG, Policy};
use super::world::{Attacker, World};

/// Requests that free a name or an address, or that let the attacker go on.
const CHORES: [&str; 16] = [
    "POST /v1/access/request/<request>/approve",
    r#"POST /v1/access/grant {"user":<user>,"group":"group:prod","reason":"on call","durationMs":<access-ms>}"#,
    "DELETE /v1/node/2",
    "DELETE /v1/node/3",
    "DELETE /v1/node/5",
    "POST /v1/node/5/rename/blog-old",
    "POST /v1/node/6/rename/docs-old",
    "DELETE /v1/user/4",
    "DELETE /v1/user/5",
    "DELETE /v1/user/5",
    "POST /v1/user/3/rename/robert",
    "DELETE /v2/tailnet/-/services/svc:shop",
    "DELETE /v2/tailnet/-/services/svc:pay",
    "DELETE /v1/node/<node>",
    "POST /v1/node/<node>/approve",
    r#"PUT /v2/tailnet/-/services/svc:cache {"tags":["tag:prod"],"ports":["tcp:80"]}"#,
];

/// Requests that delete and restore nodes and users, or give a node a route to return with.
const DELETIONS: [&str; 9] = [
    "DELETE /v1/node/<node>",
    "DELETE /v1/node/<node>",
    "DELETE /v1/node/4",
    "DELETE /v1/node/7",
    r#"POST /v2/device/<node>/routes {"routes":["172.16.0.0/24"]}"#,
    "DELETE /v1/node/<node>/stolen",
    "DELETE /v1/node/<deleted-node>/stolen",
    RESTORES[0],
    RESTORES[1],
];
const RESTORES: [&str; 2] = [
    r#"POST /v1/deleted/node/restore {"ids":[<deleted-node>]}"#,
    r#"POST /v1/deleted/user/restore {"ids":[<deleted-user>]}"#,
];

impl World {
    /// Deletes or restores something. After the end, a careless restore must not let the attacker back in.
    pub(super) async fn delete_or_restore(&self) -> Option<Step> {
        let requests = if self.oracle.has_ended { &RESTORES[..] } else { &DELETIONS[..] };
        let request = self.fill(self.dice.of(requests));
        self.replica.try_to(&request).await?;
        Some(Step::by_administrator(None, &request))
    }

    pub(super) async fn administer(&self) -> Option<Step> {
        let state = self.replica.state();
        let node = self.dice.pick(self.attacker.nodes(&state).map(|node| node.id));
        let person = Attacker::user(&state);
        let (request, decision) = match (self.dice.roll() % 20, node, person) {
            (0..4, _, Some(user)) if !state.user(user)?.access.is_empty() => {
                (self.fill(CHORES[0]), None)
            }
            (0..8, Some(node), _) => self.decide_about(state.node(node)?),
            (8..11, _, Some(user)) if self.oracle.is_suspended => {
                (format!("POST /v1/user/{user}/restore"), Some(Decision::Suspended(false)))
            }
            (8 | 10, _, Some(user)) => {
                (format!("POST /v1/user/{user}/suspend"), Some(Decision::Suspended(true)))
            }
            (9, _, Some(user)) => {
                self.replica.refresh(user, Answer::GraceMs(3_600_000)).await;
                return Some(Step::by_administrator(None, "the grace period starts"));
            }
            (11, ..) => {
                self.replica.pass(Duration::from_secs(1800)).await;
                return Some(Step::by_administrator(None, "half an hour passes"));
            }
            (12, ..) => {
                let mut policy = Policy::of(&state).0;
                policy["tagOwners"].as_object_mut()?.remove(OLD_TAG)?;
                let body = json!({ "policy": policy.to_string() });
                self.replica.try_to(&format!("PUT /v1/policy {body}")).await?;
                return Some(Step::by_administrator(None, "tag:old leaves tagOwners"));
            }
            (13..16, ..) => (self.follow_up()?, None),
            // Few of the attacker's nodes have a route that could be withdrawn.
            (19, Some(node), _) => {
                let route = format!("192.168.{}.0/24", self.dice.roll() % 200 + 1);
                let approval = format!(r#"POST /v2/device/{node}/routes {{"routes":["{route}"]}}"#);
                self.replica.try_to(&approval).await?;
                withdrawal(node, route)
            }
            _ => (self.fill(self.dice.of(&CHORES)), None),
        };
        self.replica.try_to(&request).await?;
        Some(Step::by_administrator(decision, &request))
    }

    /// Lets another member ask for access, which the attacker may be able to approve.
    pub(super) async fn ask_as_colleague(&self) -> Option<Step> {
        let session = self.replica.open_session(UserId(3)).await?;
        let request =
            r#"POST /v1/access/request {"group":"group:prod","reason":"x","durationMs":600000}"#;
        self.replica.call(&session, request).await;
        Some(Step::by_administrator(None, "bob asks for access"))
    }

    /// Returns a request that changes a node or a client to which the attacker has given something.
    /// It gives the attacker nothing of use.
    fn follow_up(&self) -> Option<String> {
        let dice = &self.dice;
        let state = self.replica.state();
        let holders = self.oracle.gifts.iter().map(|gift| gift.0.to_string());
        let holder = dice.pick(holders)?;
        let number = dice.roll() % 200 + 1;
        let id = holder.split_once(':')?.1;
        let Some(client) = state.oauth_client(id) else {
            let routes = &state.node(NodeId(id.parse().ok()?))?.approved_routes;
            let mut routes = Vec::from_iter(routes.iter().map(ToString::to_string));
            routes.push(format!("192.168.{number}.0/24"));
            return Some(match dice.chance(50) {
                true => format!("POST /v2/device/{id}/routes {}", json!({ "routes": routes })),
                false => format!(r#"POST /v2/device/{id}/ip {{"ipv4":"100.70.0.{number}"}}"#),
            });
        };
        let readable = self.oracle.given.scopes.iter().filter(|scope| scope.ends_with(":read"));
        let mut scopes = client.scopes.clone();
        scopes.extend(dice.pick(readable).cloned());
        let body = json!({"scopes": scopes, "tags": client.tags});
        Some(match dice.chance(50) {
            true => format!("PUT /v2/tailnet/-/keys/{id} {body}"),
            false => format!("POST /v1/oauth-client/{id}/rotate"),
        })
    }

    fn decide_about(&self, old: &Node) -> (String, Option<Decision>) {
        let node = old.id;
        let (request, decision) = match self.dice.roll() % 5 {
            _ if !old.approved_routes.is_empty() && self.dice.chance(50) => {
                return withdrawal(node, self.dice.of(&old.approved_routes).to_string());
            }
            // A later time for a key that has expired only gives time to log in.
            0 if old.logged_out || !old.is_expired(self.replica.now()) => {
                let at = self.after(2 * 3600);
                let request = format!("POST /v1/node/{node}/expire {}", json!({ "expiry": at }));
                (request, Decision::Expires(node, at))
            }
            1 => {
                // Also names that look as if the host name had led to them.
                let label =
                    format!("{}-{node}0", self.dice.of(&[old.hostname.as_str(), "quarantine"]));
                let request = format!("POST /v1/node/{node}/rename/{label}");
                (request, Decision::Named(node, label))
            }
            2 => {
                let tag = self.dice.of(&["tag:prod", "tag:web"]);
                let mut tags = old.tags.clone();
                tags.push(tag.to_owned());
                let request = format!("POST /v1/node/{node}/tags {}", json!({ "tags": tags }));
                (request, Decision::Tagged(node, tag))
            }
            3 => {
                let service = self.dice.of(&["svc:shop", "svc:cache"]);
                let path = format!("/v2/tailnet/-/services/{service}/device/{node}/approved");
                let request = format!(r#"POST {path} {{"approved":false}}"#);
                (request, Decision::Refused(node, service))
            }
            _ => {
                let request =
                    format!(r#"POST /v2/device/{node}/authorized {{"authorized":false}}"#);
                (request, Decision::Unapproved(node))
            }
        };
        (request, Some(decision))
    }

    /// Off-boards the attacker's user, or revokes its credential as stolen with all nodes.
    pub(super) async fn revoke_access(&self) -> Option<Step> {
        let mut requests = Vec::new();
        let hands_over = self.attacker.role.is_some() && self.dice.chance(50);
        if let Some(role) = self.attacker.role {
            // An account that has deleted its own user is off-boarded after its next sign-in.
            if Attacker::user(&self.replica.state()).is_none() {
                let account = profile(ACCOUNT, ACCOUNT, "", role);
                drop(self.replica.sign_in(account, None).await);
            }
            if let Some(user) = Attacker::user(&self.replica.state()) {
                // As the guide suggests. If that is refused for a node of a user, the node ends.
                let kept = if hands_over { &["node", "approval"][..] } else { &[] };
                for ended in [&["all"][..], &["all", "user-node"]] {
                    let body = json!({"revoke": ended, "handOver": kept});
                    requests.push(format!("POST /v1/user/{user}/offboard {body}"));
                }
                requests.extend(self.dice.some(50, [format!("DELETE /v1/user/{user}")]));
            }
        }
        let revoke =
            |credential| format!(r#"POST /v1/credential/{credential}/revoke {{"withNodes":true}}"#);
        requests.extend(self.attacker.stolen.as_ref().map(revoke));
        requests.extend(self.attacker.given_node.map(|id| format!("DELETE /v1/node/{id}/stolen")));
        for request in &mut requests {
            // The credential or the node may be gone already.
            if self.replica.try_to(request).await.is_none() {
                *request += " (refused)";
            }
        }
        Some(Step::by_administrator(Some(Decision::Ended { hands_over }), &requests.join(", ")))
    }
}

/// Returns the request that withdraws all routes of a node, and the decision about one of them.
fn withdrawal(node: NodeId, route: String) -> (String, Option<Decision>) {
    let request = format!(r#"POST /v2/device/{node}/routes {{"routes":[]}}"#);
    (request, Some(Decision::Withdrawn(node, route)))
}
