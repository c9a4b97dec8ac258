//! DNS settings of groups and tags.

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::op;
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{DnsConfig, Resolver};

use crate::Audience;
use crate::testing::Netmaps;

pub(super) const POLICY: &str = r#"{"tagOwners": {"tag:web": []},
    "groups": {"group:all": ["alice@", "bob@"], "group:eng": ["alice@", "alice1@"]},
    "grants": [{"src": ["group:eng"], "dst": ["tag:web"], "ip": ["*"]}]}"#;

/// Returns a profile with the name server `192.0.2.PRIORITY`, for all names and for two domains.
pub(super) fn profile(target: &str, priority: u32) -> pb::PutDnsProfile {
    let servers =
        vec![pb::Nameserver { address: format!("192.0.2.{priority}"), use_with_exit_node: false }];
    let search = vec![format!("p{priority}.test"), "Corp.Test.".to_owned()];
    let split = search
        .iter()
        .map(|domain| pb::SplitDomain { domain: domain.clone(), servers: servers.clone() });
    let profile = Some(pb::DnsProfile {
        target: target.to_owned(),
        priority,
        split: split.collect(),
        servers,
        search,
    });
    pb::PutDnsProfile { profile }
}

/// Creates the node 1 of alice and the node 2 of bob.
fn tailnet() -> Netmaps {
    let mut net = Netmaps::new();
    net.config.dns.global = vec!["9.9.9.9".to_owned()];
    net.config.dns.search_domains = vec!["file.test".to_owned()];
    let split =
        ["corp.test", "file.test"].map(|domain| (domain.to_owned(), vec!["9.9.9.9".to_owned()]));
    net.config.dns.split = split.into();
    net.join(1, 11, "alice").unwrap();
    net.join(2, 12, "bob").unwrap();
    net.set_policy(POLICY);
    net.take_delta();
    net
}

/// Returns the DNS configuration that each of the two nodes gets for the changes since the last call.
fn sent(net: &mut Netmaps) -> [Option<DnsConfig>; 2] {
    let delta = net.take_delta();
    [1, 2].map(NodeId).map(|id| {
        let viewer = net.state.node(id).unwrap();
        delta.message(&net.config, viewer, &delta.plan(id))?.dns_config
    })
}

fn addresses(resolvers: &[Resolver]) -> String {
    Vec::from_iter(resolvers.iter().map(|resolver| resolver.addr.as_str())).join(" ")
}

#[test]
fn the_first_profile_decides_each_setting_and_the_others_add_domains() {
    let mut net = tailnet();
    net.ok(profile("group:all", 2));
    net.ok(profile("group:eng", 1));
    let [alice, bob] = sent(&mut net).map(Option::unwrap);
    assert_eq!(addresses(&alice.resolvers), "192.0.2.1");
    assert_eq!(addresses(&bob.resolvers), "192.0.2.2");
    assert_eq!(alice.domains.join(" "), "net.example.com p1.test corp.test p2.test file.test");
    let routes = alice.routes.unwrap();
    let domains = ["corp.test", "p1.test", "p2.test", "file.test"];
    assert_eq!(
        domains.map(|domain| addresses(&routes[domain])),
        ["192.0.2.1", "192.0.2.1", "192.0.2.2", "9.9.9.9"]
    );
}

#[test]
fn a_change_of_groups_names_or_tags_reaches_only_the_node_that_it_concerns() {
    let mut net = tailnet();
    let resolvers = |net: &mut Netmaps| sent(net).map(|dns| Some(addresses(&dns?.resolvers)));
    let some = |text: &str| Some(text.to_owned());
    net.ok(profile("group:eng", 1));
    net.ok(profile("tag:web", 3));
    assert_eq!(resolvers(&mut net), [some("192.0.2.1"), None]);
    net.ok(op::rename_user(2, "alice1"));
    assert_eq!(resolvers(&mut net), [None, some("192.0.2.1")]);
    net.set_policy(&POLICY.replace(r#", "alice1@""#, ""));
    assert_eq!(resolvers(&mut net), [None, some("")]);
    net.tag(NodeId(1), &["tag:web"]);
    assert_eq!(resolvers(&mut net), [some("192.0.2.3"), None]);
}

#[test]
fn a_group_of_an_identity_provider_has_a_profile_without_a_policy_that_names_it() {
    let mut net = tailnet();
    net.ok(profile("group:ops@idp", 4));
    let sync = |groups: &[&str]| pb::SyncUser {
        provider_id: "https://id.example/carol".to_owned(),
        name: "carol".to_owned(),
        groups: groups.iter().map(|group| (*group).to_owned()).collect(),
        ..Default::default()
    };
    net.ok(sync(&[]));
    net.ok(pb::MoveNode { node_id: 2, user_id: 3 });
    assert_eq!(sent(&mut net), [None, None]);
    net.ok(sync(&["ops@idp"]));
    let [alice, carol] = sent(&mut net);
    assert_eq!(alice, None);
    assert_eq!(addresses(&carol.unwrap().resolvers), "192.0.2.4");
}

#[test]
fn a_group_without_a_profile_or_a_rule_has_no_audience() {
    let mut net = tailnet();
    net.ok(profile("group:eng", 1));
    net.take_delta();
    net.set_policy(&POLICY.replace("group:all", "group:unused"));
    assert_eq!(net.take_delta().audience(), Audience::Nodes(Vec::new()));
}

#[test]
fn a_change_of_more_users_than_are_compared_sends_the_right_profiles() {
    let mut net = tailnet();
    net.ok(profile("group:eng", 1));
    net.take_delta();
    for number in 0..300 {
        net.ok(op::create_user(&format!("user{number}")));
    }
    net.ok(op::rename_user(2, "alice1"));
    let [alice, bob] = sent(&mut net);
    assert_eq!(alice, None);
    assert_eq!(addresses(&bob.unwrap().resolvers), "192.0.2.1");
}
