//! Recording of holders, and the command that gives a credential a new one.

use bytes::Bytes;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    Done, Refusal, RefusalCode, RotateClientSecret, SecretHolder, TakeOverCredential, UpdateWebhook,
};
use hydrascale_types::UserId;

use crate::apply::result::{OpResult, done, forbidden, invalid, refuse};
use crate::apply::txn::Txn;
use crate::credentials::keys::checked_secret;
use crate::{ApiKey, Entity, PreAuthKey, reason};

impl Txn<'_> {
    /// Records the holders of the secrets that an operation has issued or imported.
    pub(crate) fn record_holders(&mut self, op: &Op, done: &Done) -> Result<(), Refusal> {
        if matches!(op, Op::ImportRows(_)) {
            self.derive_holders();
        }
        let Some(credential) = issued(op, done).filter(|new| self.state.needs_holder(new)) else {
            return Ok(());
        };
        let holder = match self.holder_of_caller()? {
            // Whoever else changes a federated identity is among its contributors.
            own if own.operators.is_empty() && matches!(op, Op::UpdateOauthClient(_)) => {
                return Ok(());
            }
            own if own == SecretHolder::default() && !is_replacement(op) => {
                self.state.recorded_holder(&credential, None)
            }
            own => self.state.without_person_if_federated(&credential, own),
        };
        self.edit_creation(&credential, |row| row.holder = Some(Box::new(holder)));
        Ok(())
    }

    /// Gives each credential without a holder the one that its creators show.
    pub(crate) fn derive_holders(&mut self) {
        let state = self.state.clone();
        self.work.add(state.credential_rows().count());
        for credential in state.credentials_without_holder() {
            let holder = state.recorded_holder(&credential, self.first_tailnet);
            self.edit_creation(&credential, |row| row.holder = Some(Box::new(holder)));
        }
    }

    fn holder_of_caller(&self) -> Result<SecretHolder, Refusal> {
        let operator = self.caller.as_ref().and_then(|caller| caller.operator.as_ref());
        if let Some((first, operator)) = self.first_tailnet.zip(operator) {
            // The credential may have been revoked since the first tailnet admitted the request.
            return match first.is_active(operator, self.now()) {
                true => Ok(first.operator_holder(operator)),
                false => Err(forbidden(reason::caller_ended())),
            };
        }
        Ok(self.caller_entity().map(|caller| self.state.holder_behind(caller)).unwrap_or_default())
    }

    pub(crate) fn take_over_credential(&mut self, op: &TakeOverCredential) -> OpResult {
        let credential = self.known_credential(&op.credential)?;
        let needed = self.state.needed_for(&credential);
        let needed = needed.filter(|_| self.state.is_active(&credential, self.now()));
        let ended = || refuse(RefusalCode::Precondition, reason::credential_ended(&credential));
        // The caller gets the secret, so the scope `all`, which can revoke anything, is not enough.
        if let Some(reason) = self.authority().lack(&needed.ok_or_else(ended)?, &self.state) {
            return Err(forbidden(reason));
        }
        let row = self.state.creation(&credential).filter(|row| row.handed_over);
        let successor = row.and_then(|row| row.person_id);
        self.replace_secret(&credential, &op.secret)?;
        let successor = successor.filter(|id| !self.state.has_left(UserId(*id)));
        self.hand_over(&credential, successor.or_else(|| self.authority().user().map(|id| id.0)));
        Ok(done(0))
    }

    fn replace_secret(&mut self, credential: &Entity, secret: &Bytes) -> Result<(), Refusal> {
        let refused = || invalid(reason::credential_not_transferable(credential));
        let hash = |prefix: &str| checked_secret(prefix, secret).map_err(|_| refused());
        match credential {
            Entity::Client(id) => {
                let rotation = RotateClientSecret { id: id.clone(), secret_hash: secret.clone() };
                return self.rotate_client_secret(&rotation).map(drop);
            }
            Entity::Webhook(id) if !secret.is_empty() => {
                let encrypted_secret = secret.clone();
                self.update_webhook(&UpdateWebhook {
                    id: *id,
                    encrypted_secret,
                    ..Default::default()
                })?;
            }
            // Their secrets belong to the other server.
            Entity::Stream(_) | Entity::Inventory(_) => {}
            Entity::AuthKey(id) => {
                let key = PreAuthKey::clone(self.state.pre_auth_key(*id).ok_or_else(refused)?);
                let lacks_tags = self.authority().tags().is_some()
                    && !key.is_tagged()
                    && key.user_id != self.authority().user();
                self.put(PreAuthKey {
                    secret_hash: hash(&key.prefix)?,
                    imported_hash: String::new(),
                    encrypted_key: Vec::new(),
                    requests_no_tags: key.requests_no_tags || lacks_tags,
                    ..key
                });
            }
            Entity::ApiKey(id) => {
                let key = self.state.api_key(*id);
                let key =
                    key.filter(|key| key.user_id.is_none() && !key.is_session && !key.is_link);
                let key = ApiKey::clone(key.ok_or_else(refused)?);
                let secret_hash = hash(&key.prefix)?;
                self.put(ApiKey { secret_hash, imported_hash: String::new(), ..key });
            }
            Entity::Webhook(_)
            | Entity::JoinToken(_)
            | Entity::User(_)
            | Entity::Node(_)
            | Entity::Approval(..)
            | Entity::Access(..)
            | Entity::Guest(_)
            | Entity::Link(_) => return Err(refused()),
        }
        self.record_replacement(credential);
        Ok(())
    }
}

/// Returns the credential whose secret or rules of trust an operation has set.
#[expect(clippy::wildcard_enum_match_arm, reason = "few commands issue a secret")]
fn issued(op: &Op, done: &Done) -> Option<Entity> {
    match op {
        Op::CreateApiKey(_) | Op::RedeemSignInLink(_) => Some(Entity::ApiKey(done.id)),
        Op::CreatePreAuthKey(_) => Some(Entity::AuthKey(done.id)),
        Op::CreateOauthClient(create) => Some(Entity::Client(create.id.clone())),
        Op::RotateClientSecret(rotate) => Some(Entity::Client(rotate.id.clone())),
        Op::UpdateOauthClient(update) if update.trust.is_some() => {
            Some(Entity::Client(update.id.clone()))
        }
        Op::CreateWebhook(_) => Some(Entity::Webhook(done.id)),
        Op::PutLogStream(put) => Some(Entity::Stream(put.name.clone())),
        Op::PutInventory(put) => Some(Entity::Inventory(put.name.clone())),
        Op::RecordJoinToken(token) => Some(Entity::JoinToken(token.id.clone())),
        Op::TakeOverCredential(take_over) => take_over.credential.parse().ok(),
        _ => None,
    }
}

const fn is_replacement(op: &Op) -> bool {
    matches!(
        op,
        Op::RotateClientSecret(_)
            | Op::TakeOverCredential(_)
            | Op::PutLogStream(_)
            | Op::PutInventory(_)
    )
}
