//! An accepted command's precondition held, and no precondition outlasts a change of its caller.

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::Authority;

use crate::Invariant::Precondition;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let Operation { op, before, .. } = operation;
    let mut preconditions = Vec::from_iter(operation.audits.iter().filter_map(|audit| {
        let caller = audit.caller.as_ref().and_then(|caller| caller.credential.as_ref());
        Some((caller, audit.precondition.as_ref()?))
    }));
    if let Op::CreateOauthToken(token) = op {
        preconditions.extend(token.precondition.iter().map(|given| (None, given)));
    }
    for (caller, given) in preconditions {
        let parts = given.dependencies.iter().filter_map(|dependency| dependency.part.clone());
        let holds = before.precondition(caller, &Vec::from_iter(parts)).digest == given.digest;
        require!(found, Precondition, holds, "an outdated {} was accepted", op.name());
    }
    if let Op::StartLogin(login) = op
        && login.is_new_node
    {
        let is_new = before.nodes().all(|node| node.node_key.as_bytes()[..] != login.node_key[..]);
        require!(found, Precondition, is_new, "a known node started the login of a new one");
    }
}

pub(crate) fn check_callers(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let Operation { before, after, .. } = operation;
    let keys = before.api_keys().map(|key| Credential::ApiKeyId(key.id));
    let tokens = before.oauth_tokens().map(|token| Credential::OauthToken(token.prefix.clone()));
    for credential in keys.chain(tokens) {
        let caller = Some(&credential);
        let is_noticed = Authority::of_caller(before, caller)
            == Authority::of_caller(after, caller)
            || before.precondition(caller, &[]) != after.precondition(caller, &[]);
        require!(found, Precondition, is_noticed, "the new rights of {credential:?} go unnoticed");
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::op;
    use hydrascale_state::{Part, State};

    use super::*;
    use crate::testing::{Monitored, create_api_key};

    #[test]
    fn an_accepted_command_from_an_outdated_state_is_reported() {
        let actual = op::with_key(1, op::create_user("bob"));
        let Op::Audited(mut claimed) = actual.clone() else { unreachable!() };
        claimed.precondition = Some(State::default().precondition(None, &[Part::USERS]));
        let found = Monitored::new().with(create_api_key()).pretend(Op::Audited(claimed), actual);
        assert_eq!(found, [Precondition]);
    }
}
