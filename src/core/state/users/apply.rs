//! Users: create, rename, change the role and delete.

use hydrascale_proto::state::v1::{
    CreateUser, DestroyUser, Refusal, RefusalCode, RenameUser, SetUserRole,
};
use hydrascale_types::UserId;

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{Entity, PreAuthKey, User, UserRole, names, reason};

impl Txn<'_> {
    pub(crate) fn create_user(&mut self, op: &CreateUser) -> OpResult {
        check_texts([&op.display_name, &op.email, &op.picture_url, &op.provider_id])?;
        match op.provider.as_str() {
            "" if !op.provider_id.is_empty() => {
                return Err(invalid(reason::provider_id_of_local_user()));
            }
            "" => self.check_local_name(&op.name)?,
            "oidc" => self.check_provider_id(&op.name, &op.provider_id)?,
            other => {
                return Err(invalid(reason::provider_unknown(other)));
            }
        }
        let id = self.with_tailnet(|tailnet| {
            tailnet.last_user_id += 1;
            UserId(tailnet.last_user_id)
        })?;
        let user = User {
            id,
            name: op.name.clone(),
            display_name: op.display_name.clone(),
            email: op.email.clone(),
            picture_url: op.picture_url.clone(),
            provider: op.provider.clone(),
            provider_id: op.provider_id.clone(),
            created_at: self.now(),
            role: UserRole::Member,
            imported: !op.provider.is_empty(),
            ..User::default()
        };
        self.give_user_name(&user.name, &user)?;
        self.give_user_name(&user.email, &user)?;
        self.put_user(user);
        Ok(done(id.0))
    }

    pub(crate) fn rename_user(&mut self, op: &RenameUser) -> OpResult {
        let user = self.existing_user(UserId(op.user_id))?;
        if !user.provider.is_empty() {
            return Err(refuse(RefusalCode::Precondition, reason::provider_user_renamed()));
        }
        if user.name != op.name {
            self.check_local_name(&op.name)?;
            self.give_user_name(&user.name, &user)?;
            self.give_user_name(&op.name, &user)?;
            self.put_user(User { name: op.name.clone(), ..user });
        }
        Ok(done(op.user_id))
    }

    pub(crate) fn set_user_role(&mut self, op: &SetUserRole) -> OpResult {
        let user = self.existing_user(UserId(op.user_id))?;
        let role = UserRole::try_from(op.role)
            .map_err(|_| invalid(reason::role_number_unknown(op.role)))?;
        if role != UserRole::Member {
            user.refuse_if_guest()?;
        }
        Ok(done(self.put_changed_user(User { role, ..user })))
    }

    pub(crate) fn destroy_user(&mut self, op: &DestroyUser) -> OpResult {
        let id = UserId(op.user_id);
        let user = self.existing_user(id)?;
        if self.state.is_deleting_nodes_of(id) {
            return Err(refuse(RefusalCode::Precondition, reason::user_nodes_being_deleted(id)));
        }
        if let Some(node) = self.state.nodes_by_user(id).next() {
            return Err(refuse(RefusalCode::Precondition, reason::user_has_nodes(node.id)));
        }
        self.work.add(self.state.pre_auth_keys.len());
        let keys: Vec<u64> = self
            .state
            .pre_auth_keys()
            .filter(|key| {
                key.user_id == Some(id)
                    || self.state.person_of(&Entity::AuthKey(key.id)) == Some(id)
            })
            .map(|key| key.id)
            .collect();
        for key in keys {
            self.delete::<PreAuthKey>(key);
        }
        self.delete_api_keys(|key| key.user_id == Some(id));
        self.delete_unlinked_login(&user.provider_id);
        self.delete_user(id);
        Ok(done(id.0))
    }

    pub(crate) fn existing_user(&self, id: UserId) -> Result<User, Refusal> {
        self.work.check()?;
        let missing = || refuse(RefusalCode::NotFound, reason::user_not_found(id));
        self.state.user(id).map(|user| (**user).clone()).ok_or_else(missing)
    }

    pub(crate) fn check_local_name(&self, name: &str) -> Result<(), Refusal> {
        names::check_user_name(name)?;
        if self.state.users_by_name(name).any(|user| user.provider.is_empty()) {
            return Err(refuse(RefusalCode::AlreadyExists, reason::user_name_taken(name)));
        }
        Ok(())
    }

    /// Validates a user of an identity provider. The name may be empty; the provider ID must be
    /// unique.
    pub(crate) fn check_provider_id(&self, name: &str, provider_id: &str) -> Result<(), Refusal> {
        if !name.is_empty() {
            names::check_user_name(name)?;
        }
        if provider_id.is_empty() {
            return Err(invalid(reason::provider_id_empty()));
        }
        if self.state.user_by_provider_id(provider_id).is_some() {
            return Err(refuse(RefusalCode::AlreadyExists, reason::provider_id_taken(provider_id)));
        }
        Ok(())
    }
}

fn check_texts<'a>(texts: impl IntoIterator<Item = &'a String>) -> Result<(), Refusal> {
    texts.into_iter().try_for_each(|text| names::check_text(text)).map_err(Into::into)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Tailnet, op, refusal};

    #[test]
    fn users_get_growing_ids_that_are_never_reused() {
        let mut net = Tailnet::new();
        assert_eq!(net.create_user("alice"), UserId(1));
        assert_eq!(net.create_user("bob"), UserId(2));
        net.ok(DestroyUser { user_id: 2 });
        assert_eq!(net.create_user("carol"), UserId(3));
    }

    #[test]
    fn names_are_checked_and_unique() {
        let mut net = Tailnet::new();
        net.create_user("alice");
        let cases = [
            ("a", RefusalCode::Invalid, "at least 2 characters"),
            ("1ab", RefusalCode::Invalid, "start with a letter"),
            ("a@b@c", RefusalCode::Invalid, "more than one '@'"),
            ("a\"b", RefusalCode::Invalid, "invalid character"),
            ("a\\b", RefusalCode::Invalid, "invalid character"),
            ("a\u{7}b", RefusalCode::Invalid, "invalid character"),
            ("alice", RefusalCode::AlreadyExists, "user already exists"),
        ];
        for (name, code, text) in cases {
            let (got, message) = refusal(&net.apply(op::create_user(name)));
            assert_eq!(got, code, "{name}");
            assert!(message.contains(text), "{message}");
        }
    }

    #[test]
    fn an_oidc_user_may_share_a_name_but_not_a_provider_id() {
        let mut net = Tailnet::new();
        net.create_user("alice");
        let oidc = |name: &str| CreateUser {
            name: name.into(),
            provider: "oidc".into(),
            provider_id: "https://idp/1".into(),
            ..Default::default()
        };
        net.ok(oidc("alice"));
        assert_eq!(refusal(&net.apply(oidc("other"))).0, RefusalCode::AlreadyExists);
        assert_eq!(net.state.user_by_name("alice").unwrap().id, UserId(1));
        assert!(refusal(&net.apply(op::rename_user(2, "bob"))).1.contains("cannot edit OIDC user"));
    }

    #[test]
    fn a_local_user_does_not_get_the_logins_of_a_provider_id() {
        let local = CreateUser {
            name: "mallory".into(),
            provider_id: "https://idp/1".into(),
            ..Default::default()
        };
        assert_eq!(refusal(&Tailnet::new().apply(local)).0, RefusalCode::Invalid);
    }

    #[test]
    fn rename_moves_the_name_and_the_same_name_is_no_change() {
        let mut net = Tailnet::new();
        net.create_user("alice");
        net.ok(op::rename_user(1, "bob"));
        assert!(net.state.user_by_name("alice").is_none());
        let again = net.ok(op::rename_user(1, "bob"));
        assert!(again.change.is_empty() && again.writes.is_empty());
    }

    #[test]
    fn a_user_with_nodes_stays_and_one_without_takes_its_keys_along() {
        let mut net = Tailnet::new();
        let user = net.create_user("alice");
        let key = net.auth_key(user);
        let node = net.register(1, &key);
        let (code, message) = refusal(&net.apply(DestroyUser { user_id: user.0 }));
        assert_eq!(code, RefusalCode::Precondition);
        assert!(message.contains("user not empty: node(s) found"), "{message}");
        net.ok(op::delete_node(node.0));
        assert!(net.ok(DestroyUser { user_id: user.0 }).change.keys);
        assert_eq!(net.state.pre_auth_keys().count(), 0);
        assert_eq!(refusal(&net.apply(DestroyUser { user_id: user.0 })).0, RefusalCode::NotFound);
    }
}
