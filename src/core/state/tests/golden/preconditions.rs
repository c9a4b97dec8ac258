//! Scenario of the recorded log of preconditions, whose digests all builds must compute alike.

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Precondition, ScimId};

use crate::Part;
use crate::testing::{Tailnet, oauth, op};

const KEY: Credential = Credential::ApiKeyId(1);

pub(super) fn scenario() -> Tailnet {
    let mut net = super::scim::scenario();
    net.ok(op::api_key(1, None, &[]));
    net.ok(oauth::client(1));
    let provider = net.state.scim().iter().next().unwrap().0.to_owned();
    let parts = [
        Part::POLICY,
        Part::SETTINGS,
        Part::USERS,
        Part::HOSTS,
        Part::Node(1),
        Part::User(1),
        Part::AuthKey(1),
        Part::OauthClient(oauth::prefix(1)),
        Part::ScimUser(ScimId { provider, id: 2 }),
    ];
    let precondition = net.state.precondition(Some(&KEY), &parts);
    net.ok(create_user("accepted", precondition.clone()));
    net.apply(create_user("outdated", precondition));
    let late = Precondition { follows_index: Some(1), ..net.state.precondition(Some(&KEY), &[]) };
    net.apply(create_user("late", late));
    net
}

fn create_user(name: &str, precondition: Precondition) -> Op {
    let mut op = op::with_caller(KEY, op::create_user(name));
    if let Op::Audited(audited) = &mut op {
        audited.precondition = Some(precondition);
    }
    op
}
