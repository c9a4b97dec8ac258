//! The credentials that an accepted operation uses, ends or may restore, according to its
//! documentation.

#![allow(clippy::wildcard_enum_match_arm, reason = "few commands concern a credential")]

use std::time::Duration;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::finish_sign_in::Decision;
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_proto::state::v1::refresh_user::Answer;
use hydrascale_proto::state::v1::{ApproveLogin, CreateOauthToken, NodeRow, RegisterNode, Trust};
use hydrascale_state::{
    Entity, Node, PreAuthKey, RefreshDenial, RegisterMethod, State, SuspendedBy,
};
use hydrascale_types::{NodeId, NodeKey, UserId};
use prost::Message;

use super::{Credential, SUSPENDERS};
use crate::Invariant::{Revocation, SingleUse};
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

/// Time in which the node that used a single-use key may send it again
/// (`src/core/state/logins/DESIGN.md`).
const REPEAT_WINDOW: Duration = Duration::from_secs(60);

/// Returns the credentials on which the operation relied, and checks their secrets and expiries.
pub(super) fn used(operation: &Operation<'_>, found: &mut Vec<Violation>) -> Vec<Credential> {
    let mut used = Vec::new();
    if let Some(approval) = operation.approval() {
        used.push(Credential::Login(approval.auth_id.clone()));
        used.extend(accounts(operation.approver()));
    }
    match operation.op {
        Op::RegisterNode(op) => used.extend(used_by_registration(operation, op, found)),
        Op::CreateOauthToken(op) => {
            check_id_token(operation, op, found);
            used.push(Credential::OauthClient(op.client_id.clone()));
        }
        Op::FinishSignIn(op) => used.push(Credential::SignIn(op.id.clone())),
        Op::DecideCliLogin(op) => used.push(Credential::CliLogin(op.id.clone())),
        Op::RedeemCliLogin(op) => {
            let login = operation.before.cli_login(&op.id, operation.earlier);
            let is_approved = login.is_some_and(|login| login.user_id.is_some());
            require!(
                found,
                SingleUse,
                is_approved,
                "CLI login {} gave a key, but is not approved or has expired",
                op.id
            );
            used.push(Credential::CliLogin(op.id.clone()));
        }
        _ => {}
    }
    used
}

/// A federated identity gives a token only for an unexpired ID token that meets its current rules.
fn check_id_token(operation: &Operation<'_>, op: &CreateOauthToken, found: &mut Vec<Violation>) {
    let Some(trust) = trust_of(&operation.before, &op.client_id) else {
        return;
    };
    let is_valid = op.id_token.as_ref().is_some_and(|proof| {
        proof.trust.as_ref() == Some(trust) && proof.valid_until_ms > operation.earlier.unix_ms()
    });
    require!(
        found,
        Revocation,
        is_valid,
        "federated identity {} gave a token without a valid ID token",
        op.client_id
    );
}

fn trust_of<'a>(state: &'a State, client_id: &str) -> Option<&'a Trust> {
    state.oauth_client(client_id)?.trust.as_ref()
}

fn tokens_of(state: &State, client_id: &str) -> impl Iterator<Item = Credential> {
    let tokens = state.oauth_tokens().filter(move |token| token.client_id == client_id);
    tokens.map(|token| Credential::OauthToken(token.prefix.clone()))
}

fn used_by_registration(
    operation: &Operation<'_>,
    op: &RegisterNode,
    found: &mut Vec<Violation>,
) -> Vec<Credential> {
    let old = operation.before.node(operation.node_id());
    let new = operation.after.node(operation.node_id());
    if !new.is_some_and(|new| old.is_none_or(|old| has_gained(operation, old, new))) {
        // A node that is logged in needs only its node key to restart.
        return Vec::new();
    }
    let Some(key) = operation.valid_key(op) else {
        require!(
            found,
            Revocation,
            false,
            "node {} was admitted without a valid pre-auth key",
            operation.node_id()
        );
        return Vec::new();
    };
    let mut used = vec![Credential::PreAuthKey(key.id)];
    let person = operation.before.person_of(&Entity::AuthKey(key.id));
    // A lapsed session stops only the keys that act as the user.
    let is_hard = |credential: &Credential| {
        !matches!(credential, Credential::Account(_, SuspendedBy::Provider))
    };
    used.extend(accounts(key.user_id).filter(|account| !key.is_tagged() || is_hard(account)));
    used.extend(accounts(person).filter(is_hard));
    let is_recent = |at| operation.earlier.saturating_since(at) < REPEAT_WINDOW;
    let is_repeated = old.is_some_and(|old| {
        old.pre_auth_key_id == Some(key.id)
            && !old.is_expired(operation.earlier)
            && key.ended_at.is_some_and(is_recent)
    });
    if !key.reusable && !is_repeated {
        used.push(Credential::UseOfKey(key.id));
    }
    used
}

/// Returns true if the node has something that only a login can give it.
fn has_gained(operation: &Operation<'_>, old: &Node, new: &Node) -> bool {
    let is_extended = old.expires_at.is_some_and(|at| new.expires_at.is_none_or(|new| new > at));
    (old.node_key, old.user_id, &old.tags) != (new.node_key, new.user_id, &new.tags)
        || old.is_expired(operation.earlier)
        || old.awaits_approval && !new.awaits_approval
        || is_extended
}

fn accounts(user: Option<UserId>) -> impl Iterator<Item = Credential> {
    user.into_iter().flat_map(|id| SUSPENDERS.map(|by| Credential::Account(id, by)))
}

/// Returns the credentials that must not work after the operation, each with true if the operation
/// asked for its end.
pub(super) fn ended(operation: &Operation<'_>) -> Vec<(Credential, bool)> {
    let requested = ended_keys(operation)
        .into_iter()
        .chain(ended_access(operation))
        .chain(ended_logins(operation));
    // A preapproved key ends the wait that a limited credential has caused.
    let is_weak = operation.is_limited && matches!(operation.op, Op::RevokeNodeApproval(_));
    let mut ended: Vec<_> = requested.map(|credential| (credential, !is_weak)).collect();
    if let Op::RefreshUser(op) = operation.op
        && let (Some(read), Some(Answer::Denial(denial))) = (&op.read, &op.answer)
    {
        let user = UserId(read.user_id);
        ended.push((Credential::Account(user, SuspendedBy::Provider), true));
        if *denial == i32::from(RefreshDenial::Token) {
            let valid = operation
                .before
                .nodes_by_user(user)
                .filter(|node| !node.is_expired(operation.earlier));
            ended.extend(valid.map(|node| (Credential::NodeKey(node.node_key), false)));
        }
    }
    ended
}

fn ended_keys(operation: &Operation<'_>) -> Vec<Credential> {
    let before = &operation.before;
    match operation.op {
        Op::ExpireApiKey(op) => vec![Credential::ApiKey(op.key_id)],
        Op::DeleteApiKey(op) => vec![Credential::ApiKey(op.key_id)],
        Op::ExpirePreAuthKey(op) => vec![Credential::PreAuthKey(op.key_id)],
        Op::DeletePreAuthKey(op) => vec![Credential::PreAuthKey(op.key_id)],
        Op::RegisterNode(op) if before.node(operation.node_id()).is_none() => {
            let key = operation.valid_key(op).filter(|key| !key.reusable);
            Vec::from_iter(key.map(|key| Credential::UseOfKey(key.id)))
        }
        Op::RotateClientSecret(op) => tokens_of(before, &op.id).collect(),
        Op::DeleteOauthClient(op) => {
            tokens_of(before, &op.id).chain([Credential::OauthClient(op.id.clone())]).collect()
        }
        Op::UpdateOauthClient(op) if trust_of(before, &op.id) != op.trust.as_ref() => {
            tokens_of(before, &op.id).collect()
        }
        Op::DestroyUser(op) => {
            let user = Some(UserId(op.user_id));
            let api = before.api_keys().filter(|key| key.user_id == user);
            let pre_auth = before.pre_auth_keys().filter(|key| key.user_id == user);
            let api = api.map(|key| Credential::ApiKey(key.id));
            api.chain(pre_auth.map(|key| Credential::PreAuthKey(key.id))).collect()
        }
        _ => Vec::new(),
    }
}

fn ended_access(operation: &Operation<'_>) -> Vec<Credential> {
    let key_of = |id| {
        let node = operation.before.node(NodeId(id));
        Vec::from_iter(node.map(|node| Credential::NodeKey(node.node_key)))
    };
    match operation.op {
        Op::DeleteNode(op) => key_of(op.node_id),
        Op::DeleteStolenNode(op) => key_of(op.node_id),
        Op::SetNodeExpiry(op) if operation.is_past(op.expires_at_ms) => key_of(op.node_id),
        Op::LogoutNode(op) => {
            Vec::from_iter(NodeKey::from_slice(&op.node_key).map(Credential::NodeKey))
        }
        Op::RevokeNodeApproval(op) => vec![Credential::DeviceApproval(NodeId(op.node_id))],
        Op::SetUserSuspended(op) if op.suspended => {
            vec![Credential::Account(UserId(op.user_id), op.by())]
        }
        Op::OffboardUser(op) => vec![Credential::Account(UserId(op.user_id), SuspendedBy::Admin)],
        Op::PutScimUser(op) => {
            let inactive = op.user.as_ref().filter(|user| !user.active || user.deleted);
            let Some((inactive, provider)) = inactive.zip(op.provider.as_ref()) else {
                return Vec::new();
            };
            let directory = operation.after.scim().of(&provider.name);
            let linked = operation.after.users().filter(|user| {
                let login = directory.login(&user.provider_id);
                login.is_some_and(|login| login.user_id == inactive.id)
            });
            linked.map(|user| Credential::Account(user.id, SuspendedBy::Scim)).collect()
        }
        _ => Vec::new(),
    }
}

fn ended_logins(operation: &Operation<'_>) -> Vec<Credential> {
    match operation.op {
        Op::ApproveLogin(op) => vec![Credential::Login(op.auth_id.clone())],
        Op::RejectLogin(op) => vec![Credential::Login(op.auth_id.clone())],
        Op::DecideSshCheck(op) => vec![Credential::SshLogin(op.auth_id.clone())],
        Op::FinishSignIn(op) => {
            let decided = op.decision.as_ref().map(|decision| match decision {
                Decision::ApproveLogin(op) => Credential::Login(op.auth_id.clone()),
                Decision::RejectLogin(op) => Credential::Login(op.auth_id.clone()),
                Decision::DecideSshCheck(op) => Credential::SshLogin(op.auth_id.clone()),
            });
            decided.into_iter().chain([Credential::SignIn(op.id.clone())]).collect()
        }
        Op::RedeemCliLogin(op) => vec![Credential::CliLogin(op.id.clone())],
        Op::DecideCliLogin(op) if op.user_id.is_none() => vec![Credential::CliLogin(op.id.clone())],
        _ => Vec::new(),
    }
}

/// Returns true if the operation may make a credential work that has ended. The random ID of a
/// login, client or token names a new credential if its row no longer exists.
pub(super) fn may_restore(
    operation: &Operation<'_>,
    credential: &Credential,
    is_requested: bool,
) -> bool {
    let before = &operation.before;
    match (credential, operation.op) {
        // `undo.rs` checks which nodes may return.
        (Credential::NodeKey(_) | Credential::DeviceApproval(_), Op::Undo(_)) => true,
        (Credential::Account(id, _), Op::Undo(_)) => before.user(*id).is_none(),
        (Credential::NodeKey(key), _) => {
            let node = operation.after.node_by_node_key(key);
            node.is_some_and(|node| may_restore_node_key(operation, node, is_requested))
        }
        (Credential::DeviceApproval(id), Op::ApproveNode(op)) => id.0 == op.node_id,
        (Credential::DeviceApproval(id), _) => {
            let by_administrator =
                operation.approval().is_some_and(|op| op.method() == RegisterMethod::Cli);
            operation.imports_node(*id)
                || operation.logs_in(*id) && (by_administrator || !is_requested)
        }
        (Credential::Account(id, by), Op::SetUserSuspended(op)) => {
            (id.0, *by, false) == (op.user_id, op.by(), op.suspended)
        }
        (Credential::Account(id, SuspendedBy::EndDate), Op::SetEndDate(op)) => id.0 == op.user_id,
        (Credential::Account(id, SuspendedBy::EndDate), Op::InviteGuest(_)) => {
            Some(id.0) == operation.done
        }
        (Credential::Account(id, SuspendedBy::Provider), _) => operation.provider_confirms(*id),
        (
            Credential::Account(_, SuspendedBy::Scim),
            Op::PutScimUser(_)
            | Op::PutScimGroup(_)
            | Op::DeleteScimGroup(_)
            | Op::SyncUser(_)
            | Op::FinishSignIn(_)
            | Op::RefreshUser(_),
        ) => true,
        (Credential::OauthClient(id), Op::CreateOauthClient(_) | Op::Transaction(_)) => {
            let creates = |op: &Op| matches!(op, Op::CreateOauthClient(op) if op.id == *id);
            operation.parts().into_iter().any(creates)
        }
        (Credential::OauthClient(id), _) => {
            operation.imports(|change| matches!(change, Change::OauthClient(row) if row.id == *id))
        }
        (Credential::OauthToken(prefix), Op::CreateOauthToken(op)) => *prefix == op.prefix,
        (Credential::OauthToken(id), _) => operation
            .imports(|change| matches!(change, Change::OauthToken(row) if row.prefix == *id)),
        (Credential::Login(id), Op::StartLogin(_)) => before.pending_login(id).is_none(),
        (Credential::SshLogin(id), Op::StartSshCheck(_) | Op::StartWebClientCheck(_)) => {
            before.ssh_check(id).is_none()
        }
        (Credential::SignIn(id), Op::StartSignIn(_)) => before.sign_in(id).is_none(),
        (Credential::CliLogin(id), Op::StartCliLogin(_)) => {
            before.cli_login(id, operation.earlier).is_none()
        }
        _ => false,
    }
}

/// A login needs a credential of its own, which [`used`] returns.
fn may_restore_node_key(operation: &Operation<'_>, node: &Node, is_requested: bool) -> bool {
    let is_extended = matches!(operation.op, Op::SetNodeExpiry(op)
        if op.node_id == node.id.0 && !operation.is_past(op.expires_at_ms));
    let is_confirmed = node.user_id.is_some_and(|user| operation.provider_confirms(user));
    is_extended
        || operation.logs_in(node.id)
        || operation.imports_node(node.id)
        || is_confirmed && !is_requested
}

impl Operation<'_> {
    fn node_id(&self) -> NodeId {
        NodeId(self.done.unwrap_or_default())
    }

    fn is_past(&self, time_ms: Option<i64>) -> bool {
        time_ms.is_some_and(|ms| ms <= self.earlier.unix_ms())
    }

    /// Returns the pre-auth key whose secret the client has proved, unless it has expired.
    fn valid_key(&self, op: &RegisterNode) -> Option<&PreAuthKey> {
        let proof = op.auth_key.as_ref()?;
        let key = self.before.pre_auth_keys().find(|key| key.prefix == proof.prefix)?;
        let is_valid = *proof.secret_hash == key.secret_hash && key.expires_at > Some(self.earlier);
        is_valid.then_some(key)
    }

    pub(crate) const fn approval(&self) -> Option<&ApproveLogin> {
        match self.op {
            Op::ApproveLogin(op) => Some(op),
            Op::FinishSignIn(op) => match &op.decision {
                Some(Decision::ApproveLogin(op)) => Some(op),
                _ => None,
            },
            _ => None,
        }
    }

    fn approver(&self) -> Option<UserId> {
        match self.op {
            Op::ApproveLogin(op) => Some(UserId(op.user_id)),
            Op::FinishSignIn(op) => {
                Some(self.after.user_by_provider_id(&op.user.as_ref()?.provider_id)?.id)
            }
            _ => None,
        }
    }

    fn logs_in(&self, node: NodeId) -> bool {
        let is_login = matches!(self.op, Op::RegisterNode(_)) || self.approval().is_some();
        is_login && self.node_id() == node
    }

    /// Returns true if the provider vouches for the user again, or an administrator overrules it.
    fn provider_confirms(&self, user: UserId) -> bool {
        match self.op {
            Op::FinishSignIn(op) => {
                !matches!(op.decision, Some(Decision::DecideSshCheck(_)))
                    && self.approver() == Some(user)
            }
            Op::RefreshUser(op) => {
                matches!(op.answer, Some(Answer::Profile(_)))
                    && op.read.as_ref().is_some_and(|read| read.user_id == user.0)
            }
            Op::DecideGrace(op) => {
                op.lift && self.before.user(user).is_some_and(|user| user.grace_until.is_some())
            }
            _ => false,
        }
    }

    fn imports(&self, is_wanted: impl Fn(&Change) -> bool) -> bool {
        let Op::ImportRows(op) = self.op else {
            return false;
        };
        op.steps.iter().filter_map(|step| step.change.as_ref()).any(is_wanted)
    }

    /// An import copies a login that took place in headscale.
    fn imports_node(&self, id: NodeId) -> bool {
        let has_id = |row: &[u8]| NodeRow::decode(row).is_ok_and(|row| row.id == id.0);
        self.imports(|change| matches!(change, Change::Node(row) if has_id(row)))
    }
}
