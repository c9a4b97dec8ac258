use hydrascale_proto::state::v1;

use super::*;
use crate::testing::{Tailnet, done_id, op, proof_of, refusal, registration_with};

const WEB: NodeId = NodeId(1);

fn join(net: &mut Tailnet, device: u8, user: &str) -> String {
    let applied = net.ok(v1::RegisterNode {
        hostinfo_json: r#"{"Hostname":"web"}"#.to_owned().into(),
        ..registration_with(device, device, proof_of(user))
    });
    let node = net.state.node(NodeId(done_id(&applied))).unwrap();
    node.given_name.clone()
}

/// Returns tailnets in which ann has the node `web`: one with an added alias, one with a configured one.
fn tailnets(value: &str) -> [Tailnet; 2] {
    let [mut added, mut configured] = [(); 2].map(|()| {
        let mut net = Tailnet::builder().user("ann").user("eve").build();
        join(&mut net, 1, "ann");
        net
    });
    added.add_alias("git.example", value);
    configured.configure_alias("git.example", value);
    [added, configured]
}

fn target(net: &Tailnet) -> Option<String> {
    let alias = net.state.dns_aliases().next()?;
    Some(match net.state.alias_target(&alias.value)? {
        AliasTarget::Node(node) => format!("node {}", node.id),
        AliasTarget::Service(service) => service.name.clone(),
    })
}

#[test]
fn an_alias_follows_renames_and_not_the_next_holder_of_the_name() {
    for mut net in tailnets("web") {
        net.ok(op::report_hostinfo(WEB.0, r#"{"Hostname":"shop"}"#));
        net.ok(op::rename_node(WEB.0, "store"));
        join(&mut net, 2, "eve");
        assert_eq!(target(&net).unwrap(), "node 1");
    }
}

#[test]
fn the_name_of_a_deleted_target_returns_only_to_its_owner() {
    for mut net in tailnets("web") {
        net.delete(WEB);
        assert_eq!(join(&mut net, 2, "eve"), "web-1");
        assert_eq!(target(&net), None);
        assert_eq!(join(&mut net, 3, "ann"), "web");
        assert_eq!(target(&net).unwrap(), "node 3");
    }
}

#[test]
fn a_target_keeps_its_name_when_its_host_name_is_spelled_differently() {
    for mut net in tailnets("web") {
        net.ok(op::report_hostinfo(WEB.0, r#"{"Hostname":"Web"}"#));
        assert_eq!(net.state.node(WEB).unwrap().given_name, "web");
        assert_eq!(net.state.reserved_because("web"), None);
    }
}

#[test]
fn an_expired_target_that_logs_in_for_another_user_loses_the_alias() {
    for mut net in tailnets("web") {
        net.tag(WEB, &["tag:web"]);
        net.expire(WEB, Some(-1000));
        assert_eq!(join(&mut net, 1, "eve"), "web-1");
        assert_eq!(target(&net), None);
    }
}

#[test]
fn a_name_that_an_alias_waits_for_needs_the_permission_dns() {
    for mut net in tailnets("db") {
        net.ok(op::report_hostinfo(WEB.0, r#"{"Hostname":"db"}"#));
        net.ok(op::api_key(1, None, &["devices:core"]));
        net.ok(op::api_key(2, None, &["devices:core", "dns"]));
        let rename = |key| op::with_key(key, op::rename_node(WEB.0, "db"));
        let (_, text) = refusal(&net.apply(rename(1)));
        assert!(text.contains("permission dns"), "{text}");
        assert_eq!(target(&net), None);
        net.ok(rename(2));
        assert_eq!(target(&net).unwrap(), "node 1");
    }
}

#[test]
fn an_alias_of_a_service_never_leads_to_a_node() {
    for mut net in tailnets("svc:web") {
        assert_eq!(target(&net), None);
        net.delete(WEB);
        net.put_service(&[]);
        assert_eq!(target(&net).unwrap(), "svc:web");
    }
}
