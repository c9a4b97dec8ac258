//! Restore of credentials. One survives only if both states have it, and it has the newer secret.
//! A backup therefore cannot add a credential to a tailnet, or widen one.

use hydrascale_proto::state::v1::{
    CliLoginRow, CreatorRow, DeleteInventory, DeleteLogStream, DeleteOauthClient, DeleteWebhook,
    InventoryRow, LogStreamRow, OauthClientRow, OauthTokenRow, SignInRow, TokenKeysRow, WebhookRow,
};
use hydrascale_types::UserId;

use super::merge::{Merge, Restorable, common, plain_writes, put_checked};
use crate::apply::old_rules;
use crate::apply::txn::Txn;
use crate::rights::Rights;
use crate::{ApiKey, Entity, PendingLogin, PreAuthKey, SshApproval, SshCheck, State};

impl Restorable for PreAuthKey {
    fn find(state: &State, id: &u64) -> Option<Self> {
        state.pre_auth_keys.get(id).map(|key| Self::clone(key))
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let (old, new) = merge.both(older, newer)?;
        let changes = [
            (new.revoked && !old.revoked, "revoked"),
            (new.expired_on_request && !old.expired_on_request, "expired"),
            (new.used && !old.used && !new.reusable, "used"),
            (old.imported_hash.is_empty() && old.secret_hash != new.secret_hash, "secret replaced"),
        ];
        merge.revoked_if(&old, &changes);
        Some(new)
    }

    fn restore(self, txn: &mut Txn<'_>) -> bool {
        if self.user_id.is_some_and(|id| txn.state.user(id).is_none()) {
            self.remove(txn);
            return false;
        }
        put_checked(self, txn)
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.delete::<Self>(self.id);
        true
    }

    fn title(&self) -> Option<String> {
        Some(format!("pre-auth key {}", self.id))
    }
}

impl Restorable for ApiKey {
    fn find(state: &State, id: &u64) -> Option<Self> {
        state.api_keys.get(id).map(|key| Self::clone(key))
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let (old, new) = merge.both(older, newer)?;
        merge.revoked_if(&old, &[(new.expired_on_request && !old.expired_on_request, "expired")]);
        Some(new)
    }

    plain_writes!();

    fn title(&self) -> Option<String> {
        let kind = match (self.is_link, self.is_session) {
            (true, _) => "sign-in link",
            (false, true) => "session",
            (false, false) => "API key",
        };
        Some(format!("{kind} {}", self.prefix))
    }
}

impl Restorable for OauthClientRow {
    const OLD_MERGE: Option<fn(Self, Self) -> Self> = Some(old_rules::restore::merged_client);

    fn find(state: &State, id: &Self::Key) -> Option<Self> {
        state.oauth_clients.get(id).map(|client| Self::clone(client))
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let (old, new) = merge.both(older, newer)?;
        let (scopes, tags) = common_rights(&old, &new);
        let differs = |client: &Self| {
            Rights::of_scopes(&client.scopes) != Rights::of_scopes(&scopes) || client.tags != tags
        };
        let changes = [
            (differs(&old), "scopes or tags reduced"),
            (old.rotated_at_ms != new.rotated_at_ms, "secret replaced"),
            (old.trust != new.trust, "trust changed"),
        ];
        merge.revoked_if(&old, &changes);
        if differs(&new) {
            let kept = [scopes.join(", "), tags.join(", ")];
            let line =
                |title| format!("rights of {title} beyond [{}], tags [{}]", kept[0], kept[1]);
            merge.report.removed.extend(new.title().map(line));
        }
        Some(Self { scopes, tags, ..new })
    }

    fn restore(self, txn: &mut Txn<'_>) -> bool {
        let current = Self::find(&txn.state, &self.id);
        if current.is_some_and(|client| client.scopes != self.scopes || client.tags != self.tags) {
            txn.trim_oauth_tokens(&self.id, 0);
        }
        put_checked(self, txn)
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.delete_oauth_client(&DeleteOauthClient { id: self.id }).is_ok()
    }

    fn title(&self) -> Option<String> {
        let kind = if self.trust.is_some() { "federated identity" } else { "OAuth client" };
        Some(format!("{kind} {}", self.id))
    }
}

/// Returns the scopes and the tags with which a client can do only what both versions could.
fn common_rights(old: &OauthClientRow, new: &OauthClientRow) -> (Vec<String>, Vec<String>) {
    let [of_old, of_new] = [old, new].map(|client| Rights::of_scopes(&client.scopes));
    let mut rights = of_old.within(of_new);
    // The scope `all` includes every tag.
    let tags = match (of_old.covers(Rights::ALL), of_new.covers(Rights::ALL)) {
        (_, true) => old.tags.clone(),
        (true, false) => new.tags.clone(),
        (false, false) => {
            let tags = common(&old.tags, &new.tags);
            // Without a tag, these scopes would apply to every node.
            if tags.is_empty() && old.tags != new.tags {
                rights = rights.without_owned_areas();
            }
            tags
        }
    };
    let written = [old, new].into_iter().find(|client| Rights::of_scopes(&client.scopes) == rights);
    (written.map_or_else(|| rights.scopes(), |client| client.scopes.clone()), tags)
}

impl Restorable for WebhookRow {
    fn find(state: &State, id: &u64) -> Option<Self> {
        state.webhooks.rows.get(id).map(|webhook| Self::clone(webhook))
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let (old, new) = merge.both(older, newer)?;
        merge
            .revoked_if(&old, &[(old.encrypted_secret != new.encrypted_secret, "secret replaced")]);
        Some(new)
    }

    fn restore(self, txn: &mut Txn<'_>) -> bool {
        txn.count_node_pass();
        put_checked(self, txn)
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.delete_webhook(&DeleteWebhook { id: self.id }).is_ok()
    }

    fn title(&self) -> Option<String> {
        Some(format!("webhook {}", self.id))
    }
}

impl Restorable for LogStreamRow {
    fn find(state: &State, name: &String) -> Option<Self> {
        state.log_stream(name).cloned()
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        merge.both(older, newer).map(|(_, new)| new)
    }

    fn restore(self, txn: &mut Txn<'_>) -> bool {
        put_checked(self, txn)
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.delete_log_stream(&DeleteLogStream { name: self.name }).is_ok()
    }

    fn title(&self) -> Option<String> {
        Some(format!("log stream {}", self.name))
    }
}

impl Restorable for InventoryRow {
    fn find(state: &State, name: &String) -> Option<Self> {
        state.inventory(name).cloned()
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        merge.both(older, newer).map(|(_, new)| new)
    }

    fn restore(self, txn: &mut Txn<'_>) -> bool {
        put_checked(self, txn)
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.delete_inventory(&DeleteInventory { name: self.name }).is_ok()
    }

    fn title(&self) -> Option<String> {
        Some(format!("inventory {}", self.name))
    }
}

impl Restorable for TokenKeysRow {
    fn find(state: &State, (): &()) -> Option<Self> {
        state.token_keys.as_deref().cloned()
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        if let Some(old) = older.filter(|keys| keys.current.is_some()) {
            merge.revoked(&old, "retired");
        }
        newer
    }

    plain_writes!();

    fn title(&self) -> Option<String> {
        Some("signing key of identity tokens".to_owned())
    }
}

impl Restorable for CreatorRow {
    const MERGES_EQUAL_ROWS: bool = true;

    fn find(state: &State, entity: &Self::Key) -> Option<Self> {
        state.creators.rows.get(entity).map(|row| Self::clone(row))
    }

    /// A node comes back with its ancestors, so that revoking a stolen key still finds it.
    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let old = older?;
        let entity: Entity = old.entity.parse().ok()?;
        if let Some(new) = newer.filter(|_| merge.newer.name_of(&entity).is_some()) {
            // Other differences need no write, and the newer parents may not be restored.
            let is_decided =
                new != old && (new.ended || new.handed_over || new.holder != old.holder);
            return is_decided.then_some(new);
        }
        let is_revived = |entity: &Entity| matches!(entity, Entity::Node(id) | Entity::Approval(id, _) if merge.revives(*id));
        (is_revived(&entity) || merge.older.descendants(&entity).iter().any(is_revived))
            .then_some(old)
    }

    fn restore(self, txn: &mut Txn<'_>) -> bool {
        if let Ok(Entity::Node(id) | Entity::Approval(id, _)) = self.entity.parse::<Entity>()
            && txn.state.node(id).is_none()
        {
            return false;
        }
        let Some(mut row) = Self::find(&txn.state, &self.entity) else {
            return put_checked(self, txn);
        };
        row.ended |= self.ended;
        // The credential has the newer secret.
        row.holder = self.holder.or(row.holder);
        if self.handed_over {
            row.handed_over = true;
            row.person_id = self.person_id.filter(|id| txn.state.user(UserId(*id)).is_some());
        }
        txn.put_creation(row);
        true
    }

    /// The row stays while its entity exists or has descendants.
    fn remove(self, txn: &mut Txn<'_>) -> bool {
        if let Ok(entity) = self.entity.parse() {
            txn.forget(entity);
        }
        true
    }
}

/// Implements [`Restorable`] for credentials that their holder can request again. One that has
/// changed since the backup was used, rejected or revoked, and is deleted.
macro_rules! short_lived {
    ($($row:ty => $table:ident,)*) => {$(
        impl Restorable for $row {
            fn find(state: &State, key: &Self::Key) -> Option<Self> {
                let row = state.$table.get(key)?;
                Some(Self::clone(row))
            }

            fn merged(_: Option<Self>, _: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
                None
            }

            plain_writes!();
        }
    )*};
}

short_lived! {
    OauthTokenRow => oauth_tokens,
    SignInRow => sign_ins,
    CliLoginRow => cli_logins,
    PendingLogin => pending_logins,
    SshCheck => ssh_checks,
    SshApproval => ssh_approvals,
}
