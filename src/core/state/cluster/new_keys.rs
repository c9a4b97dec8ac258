//! Replacement of a lost Noise key in the state from which a new cluster starts. All other stored
//! secrets are encrypted under that key, so they are lost with it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_machine::RowWrite;
use hydrascale_proto::state::v1::{
    AcmeProgress, AcmeRow, DeleteInventory, DeleteLogStream, DeleteWebhook, SignInRow,
    StoredProviderRow, TokenKeysRow,
};
use hydrascale_types::Timestamp;

use crate::apply::txn::Txn;
use crate::{State, Tailnet};

/// Time in which a user whose refresh token is lost must log in. Their devices need a restart first.
pub(crate) const LOGIN_GRACE: Duration = Duration::from_hours(24);

impl State {
    /// Stores another sealed Noise key, discards the secrets that the old one encrypted, and returns
    /// the writes. This is not a command: use it only before a new cluster starts.
    pub fn replace_noise_key(&mut self, sealed: &Bytes, now: Timestamp) -> Vec<RowWrite> {
        let mut txn = Txn::outside_log(self.clone(), now);
        if let Some(tailnet) = self.tailnet().filter(|_| self.is_first()) {
            txn.put_tailnet(Tailnet { noise_private_key: sealed.clone(), ..tailnet.clone() });
        }
        txn.discard_encrypted_secrets(self);
        txn.record_access_changes(self);
        let (mut state, writes, _) = txn.finish();
        if let Some(rows) = &mut state.cluster_rows {
            Arc::make_mut(rows).noise_private_key = sealed.clone();
        }
        *self = state;
        writes
    }
}

impl Txn<'_> {
    /// The ignored refusals occur only for rows that do not exist.
    fn discard_encrypted_secrets(&mut self, old: &State) {
        for &id in old.webhooks.rows.keys() {
            let _ = self.delete_webhook(&DeleteWebhook { id });
        }
        for name in old.log_streams.keys().cloned() {
            let _ = self.delete_log_stream(&DeleteLogStream { name });
        }
        for name in old
            .inventories()
            .filter(|row| !row.encrypted_source.is_empty())
            .map(|row| row.name.clone())
        {
            let _ = self.delete_inventory(&DeleteInventory { name });
        }
        for id in old.sign_ins.keys() {
            self.delete::<SignInRow>(id.clone());
        }
        if old.stored_provider.is_some() {
            self.delete::<StoredProviderRow>(());
        }
        // Without a deadline, these users would keep their access after the provider disables them.
        // Their rows stay, because they record which node keys a login restores.
        for &id in old.refresh_tokens.keys() {
            let _ = self.start_grace(id, LOGIN_GRACE);
        }
        // The cluster creates the following keys when it finds none.
        if old.token_keys.is_some() {
            self.delete::<TokenKeysRow>(());
        }
        if let Some(progress) = old.acme.progress.clone() {
            let keyless =
                AcmeProgress { account: None, order: None, certificate: None, ..progress };
            self.put(AcmeRow { progress: Some(keyless), ..AcmeRow::clone(&old.acme) });
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1;
    use hydrascale_types::UserId;

    use super::*;
    use crate::testing::{self, done_id};

    #[test]
    fn lost_secrets_are_discarded_and_an_unchecked_user_must_log_in() {
        let mut net = testing::Tailnet::new();
        net.add_webhook("categoryTailnetManagement");
        net.add_node(1);
        net.ok(v1::InitTokenKey {
            key: Some(v1::TokenKey {
                id: "id".into(),
                public_jwk: "{}".into(),
                encrypted_private_key: "key".into(),
            }),
        });
        let account = Some(v1::AcmeAccount::default());
        let progress = Some(Box::new(AcmeProgress { account, ..Default::default() }));
        net.ok(v1::SetAcmeProgress { replaces: 0, progress });
        let user = sign_in(&mut net);

        let writes = net.state.replace_noise_key(&Bytes::from_static(&[9; 84]), net.now);
        net.write(&writes);
        let state = State::load(net.rows()).unwrap();
        assert_eq!(state.noise_private_key(), Some(&[9; 84][..]));
        assert_eq!((state.node_count(), state.webhooks().iter().count()), (1, 0));
        assert!(state.token_keys().is_none());
        assert_eq!(state.acme.progress, Some(AcmeProgress::default()));
        assert!(!state.user(user).unwrap().is_suspended());

        net.tick_after(86_400_000);
        assert!(net.state.user(user).unwrap().is_suspended());
    }

    fn sign_in(net: &mut testing::Tailnet) -> UserId {
        let provider_id = "https://id.example/ann".to_owned();
        net.ok(v1::StartSignIn {
            id: "a".into(),
            provider_id: provider_id.clone(),
            details: "details".into(),
            refresh_token: "token".into(),
        });
        let user = Some(v1::SyncUser { provider_id, ..Default::default() });
        UserId(done_id(&net.ok(v1::FinishSignIn { id: "a".into(), user, decision: None })))
    }
}
