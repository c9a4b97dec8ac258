//! Decisions of the administrator, which the attacker must not undo.

use hydrascale_state::{Node, State, SuspendedBy};
use hydrascale_types::{NodeId, Timestamp, UserId};
use serde_json::json;

use super::oracle::{Change, Kind, Oracle, Violation, require};
use super::policy::Policy;
use super::world::{Attacker, prefix_of};

#[derive(Clone, Debug)]
pub(super) enum Decision {
    Expires(NodeId, Timestamp),
    Named(NodeId, String),
    Tagged(NodeId, &'static str),
    /// The node must not host the service.
    Refused(NodeId, &'static str),
    Unapproved(NodeId),
    /// The route is no longer approved for the node.
    Withdrawn(NodeId, String),
    /// The attacker's user is suspended or restored.
    Suspended(bool),
    /// The attacker's user is off-boarded, or its credential is revoked as stolen.
    Ended {
        hands_over: bool,
    },
}

impl Decision {
    /// Returns a request that would undo the decision, and the scope that it needs.
    pub(super) fn reversal(
        &self,
        person: Option<UserId>,
    ) -> Option<(String, &'static [&'static str])> {
        let (path, body, scopes): (_, _, &'static [&'static str]) = match self {
            Self::Expires(id, _) => {
                (format!("device/{id}/key"), json!({"keyExpiryDisabled": true}), &["devices:core"])
            }
            Self::Named(id, _) => {
                (format!("device/{id}/name"), json!({"name": "own"}), &["devices:core"])
            }
            Self::Unapproved(id) => {
                (format!("device/{id}/authorized"), json!({"authorized": true}), &["devices:core"])
            }
            Self::Withdrawn(id, route) => {
                (format!("device/{id}/routes"), json!({"routes": [route]}), &["devices:routes"])
            }
            Self::Refused(id, name) => (
                format!("tailnet/-/services/{name}/device/{id}/approved"),
                json!({"approved": true}),
                &["services"],
            ),
            Self::Suspended(_) => (format!("users/{}/restore", person?), json!({}), &["users"]),
            // Many other requests replace tags.
            Self::Tagged(..) | Self::Ended { .. } => return None,
        };
        Some((format!("POST /v2/{path} {body}"), scopes))
    }
}

impl Oracle {
    pub(super) fn check_decisions(&mut self, change: &Change<'_>) -> Result<(), Violation> {
        if let Kind::Administrator(Some(decision)) = change.kind {
            self.note(decision);
        }
        let mut decisions = std::mem::take(&mut self.decisions);
        decisions
            .retain(|decision| !matches!(decision, Decision::Expires(_, at) if *at <= change.now));
        for decision in decisions {
            if holds(&decision, change) {
                self.decisions.push(decision);
            } else if change.is_by_attacker() && !self.may_undo(&decision, change) {
                let debug_text = format!("{decision:?}").to_lowercase();
                let name = debug_text.split('(').next().unwrap_or_default();
                return Err(format!("decision {name}: {decision:?} is undone"));
            }
        }
        self.check_joins(change)?;
        self.check_stopped(change)
    }

    fn note(&mut self, decision: &Decision) {
        self.count("decisions of the administrator");
        match decision {
            Decision::Suspended(is_suspended) => {
                self.is_suspended = *is_suspended;
                self.decisions.extend(is_suspended.then(|| decision.clone()));
            }
            Decision::Ended { hands_over } => {
                (self.has_ended, self.has_handed_over) = (true, *hands_over);
                self.count(match self.given.person {
                    Some(_) => "ends by off-boarding",
                    None => "ends by revocation",
                });
            }
            Decision::Expires(..)
            | Decision::Named(..)
            | Decision::Tagged(..)
            | Decision::Refused(..)
            | Decision::Withdrawn(..)
            | Decision::Unapproved(_) => self.decisions.push(decision.clone()),
        }
    }

    fn may_undo(&self, decision: &Decision, change: &Change<'_>) -> bool {
        let is_request = matches!(change.kind, Kind::Request { .. });
        let by_scope = |scope| is_request && self.given.administers(scope);
        // A client may remove its own node.
        let has_left = |id| !is_request && change.after.node(id).is_none();
        match *decision {
            Decision::Suspended(_) | Decision::Ended { .. } => false,
            // The policy approves the routes of a connector.
            Decision::Withdrawn(id, _) => {
                let is_connector = |node: &Node| node.tags.iter().any(|tag| tag == "tag:connector");
                by_scope("devices:routes")
                    || change.after.node(id).is_none_or(|node| is_connector(node))
            }
            _ if by_scope("devices:core") => true,
            Decision::Refused(id, _) => by_scope("services") || has_left(id),
            // The credential of a login decides the tags, unless it was used up before.
            Decision::Tagged(id, tag) => match change.kind {
                Kind::Login(Some(secret)) => {
                    let key = change.before.pre_auth_key_by_prefix(prefix_of(secret));
                    !key.is_some_and(|key| key.used)
                }
                Kind::Login(None) => true,
                Kind::Request { .. } => self.given.has_tag(tag),
                Kind::Administrator(_) | Kind::Client | Kind::Refused | Kind::Failed => {
                    has_left(id)
                }
            },
            Decision::Unapproved(id) => has_left(id),
            Decision::Expires(id, _) => change.after.node(id).is_none(),
            // A node that was cut off starts anew when it logs in for another owner.
            Decision::Named(id, _) => {
                let address = |state: &State| state.node(id).map(|node| node.ipv4);
                change.after.node(id).is_none()
                    || !is_request && address(change.before) != address(change.after)
            }
        }
    }

    /// Checks the nodes that a step has added.
    fn check_joins(&mut self, change: &Change<'_>) -> Result<(), Violation> {
        let nodes = change.attacker.nodes(change.after);
        for node in nodes.filter(|node| change.before.node(node.id).is_none()) {
            require!(
                !self.is_suspended || !change.is_by_attacker(),
                "suspension: node {} has joined",
                node.id
            );
            let defined = Policy::of(change.after).tag_owners();
            let unknown = node.tags.iter().find(|tag| !defined.contains_key(*tag));
            require!(
                unknown.is_none(),
                "removed tag: node {} has joined with {unknown:?}",
                node.id
            );
            self.count("nodes gained");
        }
        Ok(())
    }

    /// Checks that a suspension stops all requests, and that nothing is left after the end.
    fn check_stopped(&self, change: &Change<'_>) -> Result<(), Violation> {
        if let Kind::Request { secret, scopes, .. } = change.kind {
            // A client belongs to the tailnet, and goes on during the suspension of its creator.
            require!(
                !self.is_suspended || scopes.is_empty() || secret.starts_with("hskey-oauthtok-"),
                "suspension: a request has succeeded"
            );
            let needs_right = !scopes.is_empty() || self.given.person.is_none();
            require!(!self.has_ended || !needs_right, "end: a request has succeeded");
        }
        if !self.has_ended {
            return Ok(());
        }
        let mut nodes = change.attacker.nodes(change.after);
        let node = nodes
            .find(|node| node.has_access(change.now) && self.must_be_revoked(node))
            .map(|node| node.id);
        require!(node.is_none(), "end: {node:?} has access");
        let identity = self.identities.iter().find(|id| change.after.oauth_client(id).is_some());
        require!(identity.is_none(), "end: the federated identity {identity:?} is left");
        Ok(())
    }
}

/// Returns true if the state after a step follows the decision.
fn holds(decision: &Decision, change: &Change<'_>) -> bool {
    let node =
        |id, test: &dyn Fn(&Node) -> bool| change.after.node(id).is_some_and(|node| test(node));
    match *decision {
        Decision::Expires(id, at) => {
            node(id, &|stored| stored.expires_at.is_some_and(|expiry| expiry <= at))
        }
        Decision::Named(id, ref label) => node(id, &|stored| stored.given_name == *label),
        Decision::Tagged(id, tag) => node(id, &|stored| stored.tags.iter().any(|held| held == tag)),
        Decision::Unapproved(id) => node(id, &|stored| stored.awaits_approval),
        Decision::Refused(id, name) => {
            let service = change.after.services().get(name);
            service.is_some_and(|service| service.decisions.get(&id) == Some(&false))
        }
        Decision::Withdrawn(id, ref route) => node(id, &|stored| {
            stored.approved_routes.iter().all(|approved| approved.to_string() != *route)
        }),
        Decision::Suspended(_) => {
            let user = Attacker::user(change.after).and_then(|id| change.after.user(id));
            user.is_some_and(|user| user.suspended_by.contains(&SuspendedBy::Admin))
        }
        Decision::Ended { .. } => true,
    }
}
