use hydrascale_proto::state::v1::RecordApiKeyUses;
use hydrascale_proto::state::v1::command::Op;

use super::*;
use crate::testing::{Tailnet, is_refused, op};

const KEY: Credential = Credential::ApiKeyId(1);

#[test]
fn a_command_is_refused_only_if_a_dependency_has_changed() {
    let cases = [
        (Part::Node(1), op::rename_node(1, "other"), true),
        (Part::Node(1), op::rename_node(2, "other"), false),
        (Part::Node(1), op::delete_node(1), true),
        (Part::HOSTS, op::set_tags(2, &["tag:a"]), true),
        (Part::HOSTS, op::report_home(1, 7), false),
        (Part::Label("other".into()), op::rename_node(2, "other"), true),
        (Part::User(1), op::suspend(1, true), true),
        (Part::User(1), op::create_user("bob"), false),
        (Part::UserName("bob".into()), op::create_user("bob"), true),
        (Part::USERS, op::create_user("bob"), true),
        (Part::SETTINGS, op::requestable("group:a"), true),
        (Part::SETTINGS, op::create_user("bob"), false),
        (Part::POLICY, op::set_policy("{}"), true),
        (Part::POLICY, RecordApiKeyUses { key_ids: vec![1] }.into(), false),
    ];
    for (part, change, is_outdated) in cases {
        let case = format!("{part:?} after {}", change.name());
        let mut net = Tailnet::builder().user("ann").nodes(2).build();
        net.ok(op::api_key(1, None, &[]));
        let Op::Audited(mut command) = op::with_caller(KEY, op::create_user("zoe")) else {
            unreachable!();
        };
        command.precondition = Some(net.state.precondition(Some(&KEY), &[part]));
        net.ok(change);
        assert_eq!(is_refused(&net.apply(Op::Audited(command))), is_outdated, "{case}");
    }
}
