//! Scenario of the recorded log of access on request.

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::{self, AccessState};

use crate::testing::op::{self, owned};
use crate::testing::{Tailnet, done_id};

/// Asks for access, decides, grants, and lets the access end.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::builder().user("alice").nodes(1).build();
    net.ok(op::requestable("group:prod"));
    let matched = Some(v1::MatchedSelectors {
        policy_version: 0,
        of_caller: owned(&["autogroup:member"]),
        of_requester: owned(&["autogroup:member"]),
    });
    for state in [AccessState::Denied, AccessState::Ended, AccessState::Active] {
        let request = v1::RequestAccess {
            group: "group:prod".to_owned(),
            reason: "incident".to_owned(),
            duration_ms: 10_000,
            matched: matched.clone(),
        };
        let id = done_id(&net.ok(op::with_caller(Credential::UserId(1), request)));
        let state = state.into();
        let matched = matched.clone();
        net.ok(v1::DecideAccess { id, state, matched, duration_ms: None });
    }
    net.tick_after(10_000);
    net.ok(op::grant_access(1, "group:prod", 60_000));
    let name = "group:prod".to_owned();
    net.ok(v1::DeleteRequestableGroup { name });
    net.tick_after(86_400_000);
    net
}
