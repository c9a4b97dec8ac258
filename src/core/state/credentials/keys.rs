//! Pre-auth keys and API keys: create, expire and delete.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    CreateApiKey, CreatePreAuthKey, DeleteApiKey, DeletePreAuthKey, ExpireApiKey, ExpirePreAuthKey,
    Interface, RecordApiKeyUses, RedeemSignInLink, Refusal, RefusalCode,
};
use hydrascale_types::{Timestamp, UserId};

use super::lifetimes::lifetime_text;
use crate::apply::result::{OpResult, done, forbidden, invalid, refuse};
use crate::apply::txn::Txn;
use crate::secret::{PREFIX_DIGITS, SecretKind, is_hex};
use crate::tables::convert::timestamp;
use crate::{ApiKey, Authority, Entity, LifetimeLimit, PreAuthKey, names, reason, storable_text};

/// Time by which an expiry can exceed its limit if the caller has computed it with its own clock.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);
/// Maximum lifetime of a sign-in link, which stays in messages and in the history of browsers.
const LINK_LIFETIME_MAX: Duration = Duration::from_hours(24);
/// Maximum number of scopes of an API key, including the users and tags to which it is limited.
pub const KEY_SCOPES_MAX: usize = 256;

impl Txn<'_> {
    pub(crate) fn create_pre_auth_key(&mut self, op: &CreatePreAuthKey) -> OpResult {
        let user_id = op.user_id.map(UserId);
        if let Some(id) = user_id {
            self.existing_user(id)?;
        }
        let tags = names::checked_tags(&op.tags)?;
        names::check_text(&op.description)?;
        if user_id.is_none() && tags.is_empty() {
            return Err(invalid(reason::auth_key_without_owner()));
        }
        let secret_hash = checked_secret(&op.prefix, &op.secret_hash)?;
        if self.state.pre_auth_key_by_prefix(&op.prefix).is_some() {
            return Err(prefix_taken(&op.prefix));
        }
        if op.preapproved && tags.is_empty() && self.authority().is_limited() {
            return Err(forbidden(reason::limit_keeps_approval()));
        }
        let (expires_at, tolerance) = match op.lifetime_ms {
            Some(ms) => {
                (Some(self.now().saturating_add(Duration::from_millis(ms))), Duration::ZERO)
            }
            None => (timestamp(op.expires_at_ms), CLOCK_TOLERANCE),
        };
        if let Some(at) = expires_at {
            self.check_lifetime(SecretKind::PreAuthKey, Some(at.saturating_sub(tolerance)))?;
        }
        let person = self
            .authority()
            .user()
            .filter(|user| Some(*user) != user_id)
            .and_then(|id| self.state.user(id));
        let requests_no_tags =
            tags.is_empty() && person.is_some_and(|person| !person.owns_all_tags());
        let id = self.with_tailnet(|tailnet| {
            tailnet.last_pre_auth_key_id += 1;
            tailnet.last_pre_auth_key_id
        })?;
        self.put(PreAuthKey {
            id,
            prefix: op.prefix.clone(),
            secret_hash,
            user_id,
            reusable: op.reusable,
            ephemeral: op.ephemeral,
            preapproved: op.preapproved,
            description: op.description.clone(),
            creator: storable_text(&op.creator),
            expires_at,
            requests_no_tags,
            created_at: self.now(),
            tags,
            ..Default::default()
        });
        self.record_creation(&Entity::AuthKey(id), user_id);
        Ok(done(id))
    }

    /// Expires or revokes a key now. A key that expired earlier keeps its expiry.
    pub(crate) fn expire_pre_auth_key(&mut self, op: &ExpirePreAuthKey) -> OpResult {
        let key = self.existing_pre_auth_key(op.key_id)?;
        self.touch(|| Entity::AuthKey(key.id));
        let now = self.now();
        if op.revoke && !key.revoked {
            self.put(PreAuthKey { revoked: true, revoked_at: Some(now), ..key });
        } else if !op.revoke && !key.expired_on_request {
            self.put(PreAuthKey {
                expires_at: key.expires_at.map(|at| at.min(now)),
                expired_on_request: true,
                ..key
            });
        }
        Ok(done(op.key_id))
    }

    /// Revokes the pre-auth keys of a user that their creators could not create now. The cluster does
    /// this by itself, so the caller needs no right over these keys.
    pub(crate) fn revoke_keys_beyond_creators(&mut self, user: UserId) {
        let caller = self.caller.take();
        for key in self.state.keys_acting_as(user, self.now()) {
            if let Entity::AuthKey(key_id) = key
                && !Authority::creator_covers(&self.state, &key)
            {
                // It fails only for a key that does not exist.
                let _ = self.expire_pre_auth_key(&ExpirePreAuthKey { key_id, revoke: true });
            }
        }
        self.caller = caller;
    }

    pub(crate) fn delete_pre_auth_key(&mut self, op: &DeletePreAuthKey) -> OpResult {
        self.existing_pre_auth_key(op.key_id)?;
        self.delete::<PreAuthKey>(op.key_id);
        Ok(done(op.key_id))
    }

    pub(crate) fn create_api_key(&mut self, op: &CreateApiKey) -> OpResult {
        if op.scopes.len() > KEY_SCOPES_MAX {
            return Err(invalid(reason::too_many_key_scopes(op.scopes.len(), KEY_SCOPES_MAX)));
        }
        let expires_at = timestamp(op.expires_at_ms).map(|at| at.saturating_sub(CLOCK_TOLERANCE));
        self.check_lifetime(SecretKind::ApiKey, expires_at)?;
        if op.is_link {
            self.check_limit((LINK_LIFETIME_MAX, "a sign-in link"), expires_at)?;
        }
        self.shorten_chain()?;
        self.issue_api_key(op, false)
    }

    /// Refuses a key that would outlast the limit of its kind, or of its caller's interface.
    fn check_lifetime(
        &self,
        kind: SecretKind,
        expires_at: Option<Timestamp>,
    ) -> Result<(), Refusal> {
        let max = self.settings()?.max_lifetimes();
        let interface = self.caller.as_ref().map(|caller| caller.interface);
        let session = self.caller_key().filter(|key| key.is_session);
        let interfaces = interface.into_iter().chain(session.map(|_| Interface::Console));
        let limits = interfaces.filter_map(|used| max.of_interface(used)).chain(max.of_kind(kind));
        limits.min().map_or(Ok(()), |limit| self.check_limit(limit, expires_at))
    }

    fn check_limit(
        &self,
        (max, source): LifetimeLimit,
        expires_at: Option<Timestamp>,
    ) -> Result<(), Refusal> {
        if expires_at.is_none_or(|at| at > self.now().saturating_add(max)) {
            return Err(invalid(reason::lifetime_too_long(lifetime_text(max), source)));
        }
        Ok(())
    }

    fn caller_key(&self) -> Option<&ApiKey> {
        let Some(Entity::ApiKey(id)) = self.caller_entity() else {
            return None;
        };
        self.state.api_key(*id).map(AsRef::as_ref)
    }

    pub(crate) fn redeem_sign_in_link(&mut self, op: &RedeemSignInLink) -> OpResult {
        let link = self
            .caller_key()
            .filter(|key| key.is_link)
            .cloned()
            .ok_or_else(|| invalid(reason::link_needed()))?;
        let now = self.now();
        self.delete_api_keys(|key| {
            (key.is_link || key.is_session && key.user_id == link.user_id) && key.is_expired(now)
        });
        let expires_at = now.saturating_add(Duration::from_millis(op.lifetime_ms));
        let session = CreateApiKey {
            prefix: op.prefix.clone(),
            secret_hash: op.secret_hash.clone(),
            expires_at_ms: Some(expires_at.unix_ms()),
            scopes: link.scopes,
            user_id: link.user_id.map(|id| id.0),
            description: storable_text(&op.description),
            creator: format!("sign-in link {}", link.prefix),
            is_link: false,
        };
        let done = self.issue_api_key(&session, true)?;
        self.delete::<ApiKey>(link.id);
        Ok(done)
    }

    pub(crate) fn issue_api_key(&mut self, op: &CreateApiKey, is_session: bool) -> OpResult {
        names::check_text(&op.description)?;
        let user_id = op.user_id.map(UserId);
        if let Some(id) = user_id {
            self.existing_user(id)?;
        }
        let secret_hash = checked_secret(&op.prefix, &op.secret_hash)?;
        if self.state.api_key_by_prefix(&op.prefix).is_some() {
            return Err(prefix_taken(&op.prefix));
        }
        let id = self.with_tailnet(|tailnet| {
            tailnet.last_api_key_id += 1;
            tailnet.last_api_key_id
        })?;
        self.put(ApiKey {
            id,
            prefix: op.prefix.clone(),
            secret_hash,
            expires_at: timestamp(op.expires_at_ms),
            created_at: self.now(),
            scopes: op.scopes.clone(),
            description: op.description.clone(),
            creator: storable_text(&op.creator),
            is_session,
            is_link: op.is_link,
            user_id,
            ..Default::default()
        });
        let user = user_id.map(Entity::User);
        let creator = self.caller_entity().cloned().or(user);
        self.record_creator(&Entity::ApiKey(id), creator.as_ref(), user_id);
        Ok(done(id))
    }

    /// Expires a key now. A key that expired earlier keeps its expiry.
    pub(crate) fn expire_api_key(&mut self, op: &ExpireApiKey) -> OpResult {
        let key = self.existing_api_key(op.key_id)?;
        self.touch(|| Entity::ApiKey(key.id));
        let now: Timestamp = self.now();
        if !key.expired_on_request {
            self.put(ApiKey {
                expires_at: Some(key.expires_at.map_or(now, |at| at.min(now))),
                expired_on_request: true,
                ..key
            });
        }
        Ok(done(op.key_id))
    }

    pub(crate) fn delete_api_key(&mut self, op: &DeleteApiKey) -> OpResult {
        self.existing_api_key(op.key_id)?;
        self.delete::<ApiKey>(op.key_id);
        Ok(done(op.key_id))
    }

    pub(crate) fn record_api_key_uses(&mut self, op: &RecordApiKeyUses) -> OpResult {
        for id in &op.key_ids {
            if let Ok(key) = self.existing_api_key(*id) {
                self.put(ApiKey { last_used_at: Some(self.now()), ..key });
            }
        }
        Ok(done(0))
    }

    pub(crate) fn delete_api_keys(&mut self, is_due: impl Fn(&ApiKey) -> bool) {
        self.work.add(self.state.api_keys.len());
        for key in self.state.api_keys.clone().values().filter(|key| is_due(key)) {
            self.delete::<ApiKey>(key.id);
        }
    }

    fn existing_pre_auth_key(&self, id: u64) -> Result<PreAuthKey, Refusal> {
        let missing = || refuse(RefusalCode::NotFound, reason::auth_key_not_found(id));
        self.state.pre_auth_key(id).map(|key| (**key).clone()).ok_or_else(missing)
    }

    fn existing_api_key(&self, id: u64) -> Result<ApiKey, Refusal> {
        let missing = || refuse(RefusalCode::NotFound, reason::api_key_not_found(id));
        self.state.api_key(id).map(|key| (**key).clone()).ok_or_else(missing)
    }
}

pub(crate) fn checked_secret(prefix: &str, hash: &[u8]) -> Result<[u8; 32], Refusal> {
    if !is_hex(prefix, PREFIX_DIGITS) {
        return Err(invalid(reason::key_prefix_invalid()));
    }
    hash.try_into().map_err(|_| invalid(reason::key_hash_invalid(prefix, hash.len())))
}

pub(crate) fn prefix_taken(prefix: &str) -> Refusal {
    refuse(RefusalCode::AlreadyExists, reason::key_prefix_taken(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Tailnet, op, refusal};

    fn command() -> CreatePreAuthKey {
        CreatePreAuthKey {
            prefix: "0123456789ab".into(),
            secret_hash: vec![1; 32].into(),
            tags: vec!["tag:a".into()],
            ..Default::default()
        }
    }

    #[test]
    fn bad_pre_auth_keys_are_refused_and_named() {
        let mut net = Tailnet::new();
        net.ok(CreatePreAuthKey { prefix: "ffffffffffff".into(), ..command() });
        let cases = [
            (CreatePreAuthKey { user_id: Some(9), ..command() }, RefusalCode::NotFound, "no id 9"),
            (
                CreatePreAuthKey { tags: vec![], ..command() },
                RefusalCode::Invalid,
                "tagged or owned",
            ),
            (
                CreatePreAuthKey { tags: vec!["web".into()], ..command() },
                RefusalCode::Invalid,
                "must start with the string 'tag:'",
            ),
            (
                CreatePreAuthKey { prefix: "xyz".into(), ..command() },
                RefusalCode::Invalid,
                "12 hex",
            ),
            (
                CreatePreAuthKey { secret_hash: vec![1; 31].into(), ..command() },
                RefusalCode::Invalid,
                "31 bytes",
            ),
            (
                CreatePreAuthKey { prefix: "ffffffffffff".into(), ..command() },
                RefusalCode::AlreadyExists,
                "ffffffffffff",
            ),
        ];
        for (command, code, text) in cases {
            let (got, message) = refusal(&net.apply(command));
            assert_eq!(got, code, "{message}");
            assert!(message.contains(text), "{message}");
        }
    }

    #[test]
    fn expiring_twice_keeps_the_first_time_and_writes_nothing() {
        let mut net = Tailnet::new();
        net.ok(CreatePreAuthKey { expires_at_ms: Some(i64::MAX), ..command() });
        net.ok(ExpirePreAuthKey { key_id: 1, revoke: false });
        let ended = net.state.pre_auth_key(1).unwrap().expires_at;
        assert_eq!(ended, Some(net.now));
        net.pass(1_000);
        assert!(net.ok(ExpirePreAuthKey { key_id: 1, revoke: false }).writes.is_empty());
        assert_eq!(net.state.pre_auth_key(1).unwrap().expires_at, ended);
    }

    #[test]
    fn a_revoked_key_is_marked_and_a_deleted_one_is_gone_for_good() {
        let mut net = Tailnet::new();
        net.ok(command());
        net.ok(ExpirePreAuthKey { key_id: 1, revoke: true });
        assert!(net.state.pre_auth_key(1).unwrap().revoked);
        net.ok(DeletePreAuthKey { key_id: 1 });
        assert!(net.state.pre_auth_key_by_prefix("0123456789ab").is_none());
        let again = net.apply(DeletePreAuthKey { key_id: 1 });
        assert_eq!(refusal(&again).0, RefusalCode::NotFound);
        net.ok(command());
        assert_eq!(net.state.pre_auth_keys().next().unwrap().id, 2);
    }

    #[test]
    fn api_keys_are_created_expired_and_deleted() {
        let mut net = Tailnet::new();
        let create = CreateApiKey {
            prefix: "0123456789ab".into(),
            secret_hash: vec![1; 32].into(),
            ..Default::default()
        };
        net.ok(create.clone());
        assert!(!net.state.api_key_by_prefix("0123456789ab").unwrap().is_expired(net.now));
        assert_eq!(refusal(&net.apply(create)).0, RefusalCode::AlreadyExists);
        net.ok(ExpireApiKey { key_id: 1 });
        assert!(net.state.api_key(1).unwrap().is_expired(net.now));
        net.ok(DeleteApiKey { key_id: 1 });
        assert_eq!(refusal(&net.apply(ExpireApiKey { key_id: 1 })).0, RefusalCode::NotFound);
    }

    #[test]
    fn a_key_with_thousands_of_scopes_is_refused() {
        let mut net = Tailnet::new();
        let key = |count| op::api_key(1, None, &vec!["tag:a"; count]);
        let (_, message) = refusal(&net.apply(key(21_000)));
        assert!(message.contains("has 21000 scopes, but the limit is 256"), "{message}");
        net.ok(key(KEY_SCOPES_MAX));
    }
}
