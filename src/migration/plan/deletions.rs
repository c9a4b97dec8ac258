//! Deletion of objects of an earlier import that headscale no longer has.

use std::collections::BTreeSet;

use hydrascale_api_types::migration::report::Kind;
use hydrascale_proto::state::v1::OriginRow;
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_types::{NodeId, UserId};

use super::nodes::origin_of;
use super::planner::{Planner, origin_name};
use super::users::user_origin;

impl Planner<'_> {
    pub(super) fn delete_missing(&mut self) {
        let document = self.document;
        let wanted: BTreeSet<String> = (document.users.iter().map(user_origin))
            .chain(document.nodes.iter().map(origin_of))
            .chain(
                document
                    .pre_auth_keys
                    .iter()
                    .map(|key| origin_name(Kind::PreAuthKeys, &key.prefix)),
            )
            .chain(document.api_keys.iter().map(|key| origin_name(Kind::ApiKeys, &key.prefix)))
            .chain(
                document
                    .oauth_clients
                    .iter()
                    .map(|client| origin_name(Kind::OauthClients, &client.id)),
            )
            .collect();
        let missing: Vec<_> =
            self.state.origins().filter(|origin| !wanted.contains(&origin.name)).cloned().collect();
        for kind in [Kind::Nodes, Kind::PreAuthKeys, Kind::ApiKeys, Kind::OauthClients, Kind::Users]
        {
            for origin in &missing {
                let identity = origin.name.strip_prefix(&origin_name(kind, ""));
                let Some((name, change)) =
                    identity.and_then(|identity| self.deletion(kind, identity, origin.id))
                else {
                    continue;
                };
                let subject = format!("{} {name}", kind.noun());
                let problem = "no longer in headscale";
                if self.is_damaged(kind, origin) {
                    self.report.note(&subject, "its row is damaged", "kept as it is here");
                } else if let Err(reason) = self.push(Some(change), None, &origin.name) {
                    self.pass.note(&subject, problem, format!("kept: {reason}"));
                } else {
                    self.report.count(kind).deleted += 1;
                    self.report.note(&subject, problem, "deleted");
                }
            }
        }
    }

    /// Returns true if the row of an origin exists, but cannot be read.
    fn is_damaged(&self, kind: Kind, origin: &OriginRow) -> bool {
        // The origin of a node ends with its ID in headscale, which may differ from the one here.
        let id = match kind {
            Kind::Nodes => origin.name.rsplit('/').next().and_then(|id| id.parse().ok()),
            Kind::Users | Kind::PreAuthKeys | Kind::ApiKeys | Kind::OauthClients => Some(origin.id),
        };
        id.is_some_and(|id| self.document.unreadable.contains(&(kind, id)))
    }

    /// Returns the name of an object and the change that deletes it, if it still exists.
    fn deletion(&self, kind: Kind, identity: &str, id: u64) -> Option<(String, Change)> {
        let state = &self.state;
        let (name, change) = match kind {
            Kind::Users => (&state.user(UserId(id))?.name, Change::DeleteUser(id)),
            Kind::Nodes => (&state.node(NodeId(id))?.given_name, Change::DeleteNode(id)),
            Kind::PreAuthKeys => (&state.pre_auth_key(id)?.prefix, Change::DeletePreAuthKey(id)),
            Kind::ApiKeys => (&state.api_key(id)?.prefix, Change::DeleteApiKey(id)),
            Kind::OauthClients => {
                let id = &state.oauth_client(identity)?.id;
                return Some((id.clone(), Change::DeleteOauthClient(id.clone())));
            }
        };
        Some((format!("{id} ({name})"), change))
    }
}
