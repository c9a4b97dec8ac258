//! Fast hashes for imported credentials, stored at their first use.

use hydrascale_proto::state::v1::{RefusalCode, SetSecretHash};

use crate::apply::result::{OpResult, done, refuse};
use crate::apply::txn::Txn;
use crate::reason;
use crate::secret::SecretKind;

impl Txn<'_> {
    pub(crate) fn set_secret_hash(&mut self, op: &SetSecretHash) -> OpResult {
        let missing = || refuse(RefusalCode::NotFound, reason::imported_credential_not_found());
        self.store_secret_hash(op).ok_or_else(missing)?;
        Ok(done(0))
    }

    fn store_secret_hash(&mut self, op: &SetSecretHash) -> Option<()> {
        let kind = SecretKind::from_number(op.kind)?;
        let hash: [u8; 32] = op.secret_hash.as_ref().try_into().ok()?;
        let (_, imported) = self.state.hashes(kind, &op.prefix)?;
        if imported.is_empty() || imported != op.imported_hash {
            return None;
        }
        match kind {
            SecretKind::ApiKey => {
                let mut row = self.state.api_key_by_prefix(&op.prefix)?.as_ref().clone();
                row.secret_hash = hash;
                self.put(row);
            }
            SecretKind::PreAuthKey => {
                let mut row = self.state.pre_auth_key_by_prefix(&op.prefix)?.as_ref().clone();
                row.secret_hash = hash;
                self.put(row);
            }
            SecretKind::OauthClient => {
                let mut row = self.state.oauth_client(&op.prefix)?.clone();
                row.secret_hash = hash.to_vec().into();
                self.put(row);
            }
            SecretKind::OauthToken => {
                let mut row = self.state.oauth_token(&op.prefix)?.clone();
                row.secret_hash = hash.to_vec().into();
                self.put(row);
            }
        }
        Some(())
    }
}
