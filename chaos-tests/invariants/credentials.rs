//! A credential that has ended does not work again, and no accepted command relies on it.

mod rules;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::{State, SuspendedBy};
use hydrascale_types::{NodeId, NodeKey, Timestamp, UserId};

use crate::operation::Operation;
use crate::violation::require;
use crate::{Invariant, Violation};

/// Time at which nothing has expired. What a command has revoked must not work at this time either.
const EARLIEST: Timestamp = Timestamp::from_unix_ms(i64::MIN);

const SUSPENDERS: [SuspendedBy; 4] =
    [SuspendedBy::Admin, SuspendedBy::Provider, SuspendedBy::Scim, SuspendedBy::EndDate];

/// Something that gives access until it ends.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Credential {
    ApiKey(u64),
    PreAuthKey(u64),
    /// The one use of a pre-auth key that is not reusable.
    UseOfKey(u64),
    OauthClient(String),
    OauthToken(String),
    NodeKey(NodeKey),
    DeviceApproval(NodeId),
    /// A user, as far as this source can suspend them.
    Account(UserId, SuspendedBy),
    Login(String),
    SshLogin(String),
    SignIn(String),
    CliLogin(String),
}

impl Credential {
    const fn invariant(&self) -> Invariant {
        match self {
            Self::UseOfKey(_)
            | Self::Login(_)
            | Self::SshLogin(_)
            | Self::SignIn(_)
            | Self::CliLogin(_) => Invariant::SingleUse,
            Self::ApiKey(_)
            | Self::PreAuthKey(_)
            | Self::OauthClient(_)
            | Self::OauthToken(_)
            | Self::NodeKey(_)
            | Self::DeviceApproval(_)
            | Self::Account(..) => Invariant::Revocation,
        }
    }
}

/// End of a credential.
#[derive(Clone, Copy, Debug)]
struct End {
    index: u64,
    /// True if a command asked for this end. Fewer commands can then undo it.
    is_requested: bool,
}

/// Credentials of a log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Credentials {
    working: BTreeSet<Credential>,
    ended: BTreeMap<Credential, End>,
}

impl Credentials {
    /// Checks an accepted operation.
    pub(crate) fn observe(
        &mut self,
        operation: &Operation<'_>,
        index: u64,
        found: &mut Vec<Violation>,
    ) {
        for used in rules::used(operation, found) {
            let end = self.end_despite(operation, &used).map(|end| end.index);
            require!(
                found,
                used.invariant(),
                end.is_none(),
                "{used:?} was accepted after its end at log index {}",
                end.unwrap_or_default()
            );
        }
        let end = |is_requested| End { index, is_requested };
        let (working, mut ended) = credentials(&operation.after);
        for credential in working.difference(&self.working) {
            let end = self.end_despite(operation, credential).map(|end| end.index);
            require!(
                found,
                credential.invariant(),
                end.is_none(),
                "{credential:?} works again after its end at log index {}",
                end.unwrap_or_default()
            );
            self.ended.remove(credential);
        }
        for (credential, is_requested) in rules::ended(operation) {
            let works = working.contains(&credential);
            require!(
                found,
                credential.invariant(),
                !works,
                "{credential:?} still works after the command that revokes it"
            );
            if is_requested {
                self.ended.insert(credential, end(true));
            }
        }
        ended.extend(self.working.difference(&working).cloned());
        for credential in ended {
            self.ended.entry(credential).or_insert_with(|| end(false));
        }
        self.working = working;
    }

    /// Returns the end of a credential, unless this operation may undo it.
    fn end_despite(&self, operation: &Operation<'_>, credential: &Credential) -> Option<&End> {
        let end = self.ended.get(credential);
        end.filter(|end| !rules::may_restore(operation, credential, end.is_requested))
    }
}

/// Returns the stored credentials that work by at least one clock, and those that work by none.
fn credentials(state: &State) -> (BTreeSet<Credential>, Vec<Credential>) {
    let mut working = Vec::new();
    let mut ended = Vec::new();
    let mut add = |credential, works| match works {
        true => working.push(credential),
        false => ended.push(credential),
    };
    for key in state.api_keys() {
        add(Credential::ApiKey(key.id), !key.is_expired(EARLIEST));
    }
    for key in state.pre_auth_keys() {
        let works = !key.revoked && !key.expired_on_request;
        add(Credential::PreAuthKey(key.id), works);
        add(Credential::UseOfKey(key.id), key.reusable || !key.used);
    }
    for client in state.oauth_clients() {
        add(Credential::OauthClient(client.id.clone()), true);
    }
    for token in state.oauth_tokens() {
        add(Credential::OauthToken(token.prefix.clone()), true);
    }
    for node in state.nodes() {
        add(Credential::NodeKey(node.node_key), !node.is_expired(EARLIEST));
        add(Credential::DeviceApproval(node.id), !node.awaits_approval);
    }
    for user in state.users() {
        for by in SUSPENDERS {
            add(Credential::Account(user.id, by), !user.suspended_by.contains(&by));
        }
    }
    for login in state.pending_logins() {
        let is_open = login.approved_node.is_none() && !login.rejected;
        add(Credential::Login(login.auth_id.clone()), is_open);
    }
    for check in state.ssh_checks() {
        add(Credential::SshLogin(check.auth_id.clone()), check.approved.is_none());
    }
    for sign_in in state.sign_ins() {
        add(Credential::SignIn(sign_in.id.clone()), !sign_in.details.is_empty());
    }
    for login in state.cli_logins(EARLIEST) {
        add(Credential::CliLogin(login.id.clone()), !login.denied);
    }
    (BTreeSet::from_iter(working), ended)
}
