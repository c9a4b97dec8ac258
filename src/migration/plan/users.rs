//! Merge of users.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_api_types::migration::document::User;
use hydrascale_api_types::migration::report::Kind;
use hydrascale_proto::state::v1::OriginRow;
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_types::UserId;

use super::planner::{Planner, changed, digest, in_order, origin_name};
use crate::error::{ImportError, MergeError};

/// The time is part of the name because SQLite databases of older versions reuse IDs.
pub(super) fn user_origin(user: &User) -> String {
    origin_name(Kind::Users, format_args!("{}/{}", user.id, user.created_at.unix_ms()))
}

fn subject(user: &User) -> String {
    format!("user {} ({})", user.id, user.name)
}

impl Planner<'_> {
    /// Links users without an origin to the existing users from which they were exported, or to
    /// users that were created here with the same identity.
    pub(super) fn link_users(&mut self) -> Result<(), ImportError> {
        let wanted: BTreeSet<String> = self.document.users.iter().map(user_origin).collect();
        let start = origin_name(Kind::Users, "");
        let origins = self.state.origins().filter(|origin| origin.name.starts_with(&start));
        let mut linked: BTreeMap<u64, String> =
            origins.map(|origin| (origin.id, origin.name.clone())).collect();
        for user in &self.document.users {
            let name = user_origin(user);
            let exported = self
                .state
                .user(UserId(user.id))
                .filter(|stored| stored.created_at == user.created_at);
            let matching = match user.provider_id.as_str() {
                "" => self.local_user(&user.name),
                id => self.state.user_by_provider_id(id).map(|stored| stored.id),
            };
            let same = matching.filter(|id| !linked.contains_key(&id.0));
            let Some(UserId(id)) = exported.map(|stored| stored.id).or(same) else {
                continue;
            };
            let earlier = linked.get(&id).cloned().unwrap_or_default();
            if self.state.origin(&name).is_some() || wanted.contains(&earlier) {
                continue;
            }
            linked.insert(id, name.clone());
            let origin = OriginRow { name, id, digests: Vec::new() };
            self.push(None, Some(origin), &earlier).map_err(ImportError::conflict)?;
            self.report.note(
                &subject(user),
                format!("it exists here as user {id}"),
                "merged; its role here stays",
            );
        }
        Ok(())
    }

    pub(super) fn merge_users(&mut self) {
        let key = |user: &User| (user.id, self.state.origin(&user_origin(user)).is_some());
        for user in in_order(&self.document.users, self.state.last_ids().user, key) {
            let result = self.merge_user(user);
            if let Some(id) = self.report_result(Kind::Users, &subject(user), user.id, result) {
                self.user_ids.insert(user.id, UserId(id));
            }
        }
    }

    fn merge_user(&mut self, user: &User) -> Result<u64, MergeError> {
        let name = user_origin(user);
        let origin = self.state.origin(&name);
        let old = origin
            .map(|origin| {
                self.state.user(UserId(origin.id)).cloned().ok_or(MergeError::DeletedHere)
            })
            .transpose()?;
        let mut new = old.as_deref().cloned().unwrap_or_else(|| hydrascale_state::User {
            id: UserId(self.state.imported_id(user.id, self.state.last_ids().user)),
            created_at: user.created_at,
            ..Default::default()
        });
        let profile = (&user.display_name, &user.email, &user.picture_url);
        let mut digests = [digest(&user.name), digest(&profile), digest(&user.provider_id)];
        let [has_new_name, has_new_profile, has_new_identity] = changed(origin, &digests);
        if has_new_profile {
            new.display_name.clone_from(&user.display_name);
            new.email.clone_from(&user.email);
            new.picture_url.clone_from(&user.picture_url);
        }
        if has_new_identity && new.provider_id != user.provider_id {
            new.provider_id.clone_from(&user.provider_id);
            new.imported = !user.provider_id.is_empty();
            new.provider = if new.imported { "oidc" } else { "" }.to_owned();
        }
        if has_new_name {
            new.name.clone_from(&user.name);
            if new.provider.is_empty() && self.local_user(&user.name).is_some_and(|id| id != new.id)
            {
                new.name = format!("{}-{}", user.name, new.id);
                digests[0] = self.name_taken(&subject(user), &user.name, &new.name);
            }
        }
        let origin = OriginRow { name, id: new.id.0, digests: digests.into() };
        self.put(Kind::Users, origin, old.as_deref().map(Change::from), Change::from(&new))?;
        Ok(new.id.0)
    }

    fn local_user(&self, name: &str) -> Option<UserId> {
        let mut named = self.state.users_by_name(name);
        named.find(|user| user.provider.is_empty()).map(|user| user.id)
    }
}
