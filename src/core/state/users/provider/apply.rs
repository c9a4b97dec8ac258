//! Users of identity providers: their profiles and groups.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{Holder, Refusal, RefusalCode, SyncUser};
use hydrascale_types::UserId;

use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{Entity, Name, State, USER_GROUPS_MAX, User, UserRole, names, reason};

/// Maximum length of a provider ID: an issuer, and a subject of 255 bytes that are all escaped.
pub(crate) const PROVIDER_ID_BYTES_MAX: usize = 1024;

impl Txn<'_> {
    pub(crate) fn sync_user(&mut self, op: &SyncUser) -> OpResult {
        let role = op
            .role
            .map(UserRole::try_from)
            .transpose()
            .map_err(|_| invalid(reason::role_unknown()))?;
        if op.guest.is_some()
            || self.state.user_by_provider_id(&op.provider_id).is_some_and(|user| user.is_guest())
        {
            return self.sync_guest(op);
        }
        let old = match self.state.user_by_provider_id(&op.provider_id) {
            Some(user) => (**user).clone(),
            None => self.user_for_first_login(op)?,
        };
        let email = self.claim(&old, &old.email, &op.email, is_email(&op.email));
        let wanted_name = self.wanted_name(&old, op);
        // Users often choose their name themselves, and a policy would take it for an address.
        let is_name = names::check_user_name(wanted_name).is_ok()
            && (!wanted_name.contains('@') || wanted_name.eq_ignore_ascii_case(&email));
        let picture_url = names::check_text(&op.picture_url).map(|()| op.picture_url.clone());
        let name = self.claim(&old, &old.name, wanted_name, is_name);
        let name = self.kept_name(&old, &old.name, name);
        let email = self.kept_name(&old, &old.email, email);
        let claimed =
            |wanted: &str, is_refused: bool| if is_refused { wanted } else { "" }.to_owned();
        let mut user = User {
            claimed_name: claimed(wanted_name, name.is_empty() && is_name),
            claimed_email: claimed(&op.email, email.is_empty() && is_email(&op.email)),
            name,
            email,
            display_name: names::stored_hostname(&op.display_name),
            picture_url: picture_url.unwrap_or_default(),
            groups: stored_groups(&op.groups),
            role: role.unwrap_or(old.role),
            imported: false,
            ..old.clone()
        };
        user.remember(&old);
        if op.scim_provider.is_some() {
            return self.put_confirmed_user(user, op);
        }
        Ok(done(self.put_changed_user(user)))
    }

    /// Returns the name that the provider has sent, without its domain. The domain stays if the name
    /// is the account's trusted address or the user's present name, or if the user could gain
    /// rules that were written for someone else, such as an earlier user who has no name.
    fn wanted_name<'op>(&self, user: &User, op: &'op SyncUser) -> &'op str {
        let is_own = op.name.eq_ignore_ascii_case(&op.email) || op.name == user.name;
        let is_anyone_nameless = || {
            self.work.add(self.state.users.rows.len());
            self.state.users().any(|other| other.name.is_empty() && other.claimed_name.is_empty())
        };
        let may_take = |local: &str| {
            local == user.name
                || self.state.user(user.id).is_none() && !is_anyone_nameless()
                || self.state.has_policy_references()
                    && self.state.is_open_to(&Name::user(local), || user.into())
        };
        match op.name.split_once('@') {
            Some((local, _)) if !is_own && may_take(local) => local,
            _ => &op.name,
        }
    }

    /// Stores a user unless it is unchanged, and returns its ID.
    pub(crate) fn put_changed_user(&mut self, user: User) -> u64 {
        let id = user.id;
        self.touch(|| Entity::User(id));
        if self.state.user(id).is_none_or(|old| **old != user) {
            self.put_user(user);
        }
        id.0
    }

    /// Returns the imported, linked or new user for a provider ID that no user has.
    fn user_for_first_login(&mut self, op: &SyncUser) -> Result<User, Refusal> {
        let provider_id = op.provider_id.as_str();
        let awaiting = self.state.user_awaiting(provider_id, &op.email).cloned();
        check_account(&self.state, provider_id, awaiting.as_ref())?;
        if self.state.invited_guest(&op.email).is_some() {
            return Err(refuse(RefusalCode::Precondition, reason::invitation_not_accepted()));
        }
        if let Some(user) = self.state.imported_user(provider_id, &op.email).cloned() {
            return Ok(User { provider_id: provider_id.to_owned(), ..user });
        }
        if let Some(user) = awaiting {
            return self.with_account(&user, provider_id);
        }
        if let Some(id) = self.state.suspended_account_of(op) {
            return Err(refuse(RefusalCode::Precondition, reason::account_of_suspended_person(id)));
        }
        let id = self.with_tailnet(|tailnet| {
            tailnet.last_user_id += 1;
            UserId(tailnet.last_user_id)
        })?;
        let mut user = User {
            id,
            provider: "oidc".to_owned(),
            provider_id: provider_id.to_owned(),
            created_at: self.now(),
            ..User::default()
        };
        // The account has had a user if its reservation was released.
        for earlier in self.state.users().filter(|other| other.has_had_account(provider_id)) {
            user.remember(earlier);
        }
        Ok(user)
    }

    /// Returns the new value of a name or an e-mail address; empty if the user cannot have the
    /// wanted one. Policies match both, so a value stays with the user who had it first.
    fn claim(&self, user: &User, current: &str, wanted: &str, is_valid: bool) -> String {
        // An address keeps its spelling, on which SSH login names and older policies depend.
        let is_same_address = current.contains('@') && wanted.eq_ignore_ascii_case(current);
        if is_same_address && is_valid {
            return current.to_owned();
        }
        let others = self.state.users().filter(|other| other.id != user.id);
        let mut taken = others.flat_map(|other| [&other.name, &other.email]);
        // A name that nobody has held goes to its first login, also if the policy uses it.
        if wanted != current {
            self.work.add(self.state.users.rows.len());
        }
        let name = Name::user(wanted);
        let is_open =
            self.state.reservation(&name).is_none() || self.state.is_open_to(&name, || user.into());
        if wanted == current
            || is_valid && is_open && !taken.any(|other| other.eq_ignore_ascii_case(wanted))
        {
            wanted.to_owned()
        } else {
            String::new()
        }
    }

    /// Returns the name or e-mail address that a user has after the provider has sent `new`. A linked
    /// user keeps the current one while the policy uses it: the next provider may have other names.
    fn kept_name(&self, user: &User, current: &str, new: String) -> String {
        let is_used = !self.state.has_policy_references()
            || self.state.references_to(&Name::user(current)).any();
        match user.is_linked && !current.is_empty() && (is_used || new.is_empty()) {
            true => current.to_owned(),
            false => new,
        }
    }
}

/// Refuses a provider ID that is malformed, or reserved for another user than `taker`.
pub(crate) fn check_account(
    state: &State,
    provider_id: &str,
    taker: Option<&User>,
) -> Result<(), Refusal> {
    let has_subject = provider_id.contains('/') && !provider_id.ends_with('/');
    let is_printable = provider_id.bytes().all(|byte| byte.is_ascii_graphic());
    if !has_subject || !is_printable || provider_id.len() > PROVIDER_ID_BYTES_MAX {
        return Err(invalid(reason::provider_id_invalid(PROVIDER_ID_BYTES_MAX)));
    }
    let holder = || Holder { user_id: taker.map(|user| user.id.0), ..Holder::default() };
    match state.is_open_to(&Name::Account(provider_id.to_owned()), holder) {
        true => Ok(()),
        false => Err(refuse(RefusalCode::Precondition, reason::account_removed())),
    }
}

/// Returns true for an address that a policy cannot take for a user name, a provider ID or, after
/// conversion to lower case, an address in another domain.
pub(crate) fn is_email(text: &str) -> bool {
    let (local, domain) = text.split_once('@').unwrap_or_default();
    let is_domain = !domain.is_empty() && domain.is_ascii() && !domain.contains('@');
    is_domain && !local.is_empty() && !text.contains([':', ' ']) && names::check_text(text).is_ok()
}

/// Returns the groups without those that are too long, not printable or too many. Groups only give
/// access, so it is safe to ignore one, whereas a refusal would keep the user's former groups.
pub(crate) fn stored_groups(groups: &[String]) -> BTreeSet<String> {
    let is_valid =
        |group: &&String| group.len() <= names::MAX_TEXT_BYTES && !group.contains(char::is_control);
    let sorted: BTreeSet<&String> = groups.iter().filter(is_valid).collect();
    sorted.into_iter().take(USER_GROUPS_MAX).cloned().collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{CreateUser, PolicyReferences, RefusalCode, SetPolicy};

    use super::*;
    use crate::provider_id;
    use crate::testing::{Tailnet, done_id, refusal};

    fn profile(subject: &str, name: &str, email: &str) -> SyncUser {
        SyncUser {
            provider_id: provider_id("https://idp", subject),
            name: name.into(),
            email: email.into(),
            ..SyncUser::default()
        }
    }

    fn sync(net: &mut Tailnet, op: SyncUser) -> User {
        let id = UserId(done_id(&net.ok(op)));
        (**net.state.user(id).unwrap()).clone()
    }

    #[test]
    fn the_profile_follows_the_provider_and_an_equal_one_writes_nothing() {
        let mut net = Tailnet::new();
        let mut first = profile("1", "alice", "alice@a.org");
        first.set_role(UserRole::Admin);
        let id = sync(&mut net, first).id;
        let renamed = profile("1", "al@a.org", "al@a.org");
        let user = sync(&mut net, renamed.clone());
        assert_eq!((user.id, user.role), (id, UserRole::Admin));
        assert_eq!([user.name, user.email], ["al@a.org"; 2]);
        assert!(net.ok(renamed).writes.is_empty());
        let refused = net.apply(profile("", "bob", ""));
        assert_eq!(refusal(&refused).0, RefusalCode::Invalid);
    }

    #[test]
    fn a_user_cannot_take_a_name_by_which_a_policy_may_mean_another() {
        let mut net = Tailnet::new();
        net.create_user("bob");
        sync(&mut net, profile("1", "alice", "alice@a.org"));
        for (name, email) in [
            ("alice", "alice@a.org"),
            ("Bob", "alice@A.org"),
            ("alice@a.org", "bob"),
            ("bob@a.org", "future"),
            ("1", "https://idp/future@a.org"),
        ] {
            let user = sync(&mut net, profile("2", name, email));
            assert_eq!([user.name, user.email], [""; 2]);
        }
    }

    #[test]
    fn a_name_with_a_domain_is_usable_and_is_no_address() {
        let mut net = Tailnet::new();
        let kai = sync(&mut net, profile("1", "kai@idm.example.org", ""));
        assert_eq!([kai.name, kai.email], ["kai", ""]);
        assert_eq!(net.state.indexed_users().only_named("kai@idm.example.org"), None);
        let owner = sync(&mut net, profile("2", "kai@other.org", "kai@idm.example.org"));
        assert_eq!([owner.name, owner.email], ["", "kai@idm.example.org"]);
    }

    #[test]
    fn a_nameless_user_gains_no_name_that_the_policy_uses() {
        let mut net = Tailnet::new();
        sync(&mut net, profile("1", "", ""));
        let users = vec!["root".to_owned(), "kai".to_owned()];
        let references = Some(PolicyReferences { users, ..PolicyReferences::default() });
        net.ok(SetPolicy { text: "{}".into(), references, ..SetPolicy::default() });
        assert_eq!(sync(&mut net, profile("1", "root@other.org", "")).name, "");
        assert_eq!(sync(&mut net, profile("1", "eve@other.org", "")).name, "eve");
        for _ in 0..2 {
            assert_eq!(sync(&mut net, profile("2", "kai@idm.example.org", "")).name, "kai");
        }
    }

    #[test]
    fn an_imported_user_is_found_and_keeps_a_shared_name() {
        let mut net = Tailnet::new();
        net.create_user("al@a.org");
        net.ok(CreateUser {
            name: "al@a.org".into(),
            provider: "oidc".into(),
            provider_id: "https://idp/1".into(),
            ..CreateUser::default()
        });
        let user = sync(&mut net, profile("1", "al@a.org", ""));
        assert_eq!((user.id.0, user.name.as_str()), (2, "al@a.org"));
    }

    fn with_imported(provider_id: &str, email: &str) -> Tailnet {
        let mut net = Tailnet::new();
        net.ok(CreateUser {
            provider: "oidc".into(),
            provider_id: provider_id.into(),
            email: email.into(),
            ..CreateUser::default()
        });
        net
    }

    #[test]
    fn an_imported_user_with_url_characters_in_the_subject_is_found() {
        for (subject, stored, email) in [
            ("k/9+Q=", "https://idp/k/9+Q=", ""),
            ("u#EXT#@a", "https://idp/u#EXT%23@a", ""),
            ("u#EXT#@a", "https://idp/u%23EXT%23@a", ""),
            ("a?b c", "https://idp/a?b c", ""),
            ("/k//9", "https://idp/k/9", "al@a.org"),
            ("http://a/7", "https://idp/http:/a/7", "al@a.org"),
            ("50%", "https:/idp/50%", "al@a.org"),
            ("a%40b", "https://idp/a%40b", "al@a.org"),
        ] {
            let mut net = with_imported(stored, email);
            for email in ["al@a.org", "new@a.org"] {
                let user = sync(&mut net, profile(subject, "al", email));
                assert_eq!(user.id.0, 1, "{subject}");
            }
        }
    }

    #[test]
    fn a_similar_subject_does_not_take_over_a_user() {
        for subject in ["al/", "/al", "%61l", "al "] {
            for (stored, claimed) in [("", ""), ("al@a.org", ""), ("al@a.org", "eve@a.org")] {
                let mut net = with_imported("https://idp/al", stored);
                assert_eq!(sync(&mut net, profile(subject, "al", claimed)).id.0, 2);
            }
            let mut net = with_imported("https://idp/al", "al@a.org");
            sync(&mut net, profile("al", "al", "al@a.org"));
            assert_eq!(sync(&mut net, profile(subject, "al", "al@a.org")).id.0, 2);
        }
    }

    #[test]
    fn an_oversized_profile_is_cut_and_not_refused() {
        let mut op = profile("1", "alice", "");
        op.display_name = "Alice \"Al\"\n".into();
        op.picture_url = "x".repeat(300);
        op.groups = (0..600).map(|number| format!("g{number}@idp")).collect();
        op.groups.extend(["a".repeat(300), "a\n@idp".into()]);
        let user = sync(&mut Tailnet::new(), op);
        assert_eq!([user.display_name, user.picture_url], ["Alice Al", ""]);
        assert_eq!(user.groups.len(), USER_GROUPS_MAX);
        assert_eq!(user.groups.first().unwrap(), "g0@idp");
    }

    #[test]
    fn a_new_account_does_not_get_the_rules_of_a_nameless_user() {
        let mut net = Tailnet::new();
        sync(&mut net, profile("1", "", ""));
        let users = vec!["kai".to_owned()];
        let references = Some(PolicyReferences { users, ..PolicyReferences::default() });
        net.ok(SetPolicy { text: "{}".into(), references, ..SetPolicy::default() });
        assert_eq!(sync(&mut net, profile("2", "kai@other.org", "")).name, "");
        assert_eq!(sync(&mut net, profile("3", "eve@other.org", "")).name, "eve");
    }
}
