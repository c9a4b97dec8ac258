//! Cost limits for compiling a policy and for building a netmap.

use std::net::Ipv4Addr;

use hydrascale_state::testing::{Company, Tailnet};
use hydrascale_types::NodeId;
use serde_json::{Map, Value, json};

use super::tailnet::TestNodes;
use crate::node_table::policy_node::PolicyNode;
use crate::{Document, Engine, PolicyUsers, check};

const SERVER: NodeId = NodeId(1);

/// Returns a server, and one node each of alice (2) and mallory (3).
fn office() -> TestNodes {
    let mut office = TestNodes::of(&["alice", "mallory"]);
    office.node(1, "");
    office.tag(1, &["tag:server"]);
    office.node(2, "alice");
    office.node(3, "mallory");
    office
}

/// Adds nodes with scattered addresses for the owner of a node, and returns the last ID.
fn add_nodes(office: &mut TestNodes, like: usize, count: u32) -> u64 {
    let first = u32::try_from(office.nodes.len()).unwrap() + 1;
    for id in first..first + count {
        let addresses = vec![Ipv4Addr::from_bits(0x6441_0000 + 2 * id).into()];
        let node =
            PolicyNode { id: NodeId(id.into()), addresses, ..office.nodes[like - 1].clone() };
        office.nodes.push(node);
    }
    (first + count - 1).into()
}

/// Compiles a policy that was stored without a check.
fn stored(office: &TestNodes, mut policy: Value) -> Engine {
    policy["tagOwners"] = json!({"tag:server": []});
    let document = Document::parse(&policy.to_string(), &PolicyUsers::default()).unwrap();
    Engine::compile(document.into(), office.table())
}

/// Returns a policy whose first grant has a value of 500 KB for each alias of the server.
fn aliased(aliases: usize) -> Value {
    let names = Vec::from_iter((0..aliases).map(|number| format!("h{number}")));
    json!({
        "hosts": Map::from_iter(names.iter().map(|name| (name.clone(), json!("100.64.0.1")))),
        "grants": [
            {"src": ["*"], "dst": names, "app": {"example.com/big": ["x".repeat(500_000)]}},
            {"src": ["alice@"], "dst": ["h0"], "ip": ["22"]},
        ],
    })
}

fn filter_text(engine: &Engine) -> String {
    serde_json::to_string(&engine.filter(SERVER)).unwrap()
}

#[test]
fn a_large_app_value_for_10000_aliases_is_refused() {
    let net = Tailnet::new();
    let text = aliased(10_000).to_string();
    let error = check(&text, &net.state).unwrap_err().to_string();
    assert!(error.contains("grants[0] exceeds the netmap_bytes limit: usage 500"), "{error}");
    assert!(error.contains("limit 16777216"), "{error}");
}

#[test]
fn a_stored_grant_of_five_gigabytes_is_left_out_and_the_others_arrive() {
    let office = office();
    let engine = stored(&office, aliased(10_000));
    assert!(filter_text(&engine).len() < 1000);
    assert!(office.reaches(&engine, 2, 1, 22) && !office.reaches(&engine, 3, 1, 22));
    let warnings = engine.omissions().join("\n");
    assert!(warnings.ends_with("the netmap of node 1 leaves out grants[0]"), "{warnings}");
}

#[test]
fn a_stored_policy_below_the_hard_limit_works_with_a_warning() {
    let engine = stored(&office(), aliased(40));
    assert_eq!(engine.filter(SERVER)[0].cap_grant.as_ref().unwrap().len(), 40);
    assert!(engine.omissions().is_empty());
    assert!(engine.cost_warning().unwrap().contains("grants[0] exceeds the netmap_bytes"));
}

#[test]
fn access_can_be_removed_from_a_policy_over_the_limit() {
    let mut net = Tailnet::builder().user("alice").nodes(2).build();
    let mut policy = aliased(1000);
    net.set_policy(&policy.to_string());
    policy["grants"].as_array_mut().unwrap().pop();
    let warnings = check(&policy.to_string(), &net.state).unwrap().to_string();
    assert!(warnings.contains("changes that increase the usage are refused"), "{warnings}");
    check(&aliased(1001).to_string(), &net.state).unwrap_err();
}

/// Returns a policy with 300 capabilities and a port on the server for these sources.
fn shared_server(src: &str) -> Value {
    let mut grants =
        vec![json!({"src": [src], "dst": ["tag:server"], "app": {"example.com/a": [1]}}); 300];
    grants.push(json!({"src": [src], "dst": ["tag:server"], "ip": ["443"]}));
    json!({"grants": grants})
}

#[test]
fn a_member_with_many_nodes_does_not_cut_off_a_shared_server() {
    let mut office = office();
    add_nodes(&mut office, 3, 5000);
    let newest = add_nodes(&mut office, 2, 1);
    let address = office.nodes.last().unwrap().addresses[0].to_string();
    let engine = stored(&office, shared_server("autogroup:member"));
    let filter = engine.filter(SERVER);
    assert_eq!(filter.iter().filter(|rule| rule.src_ips.contains(&address)).count(), 301);
    assert!(filter[0].src_ips.len() < 600);
    assert!(office.reaches(&engine, newest - 1, 1, 443));
    let warnings = engine.omissions().join("\n");
    assert!(warnings.contains("node 1 leaves out sources beyond 512 nodes"), "{warnings}");
}

#[test]
fn a_member_with_many_routes_does_not_cut_off_a_shared_server() {
    let mut office = office();
    let route =
        |number: u32| ipnet::IpNet::V4(Ipv4Addr::from_bits(0x0a00_0000 + 2 * number).into());
    office.nodes[2].subnets = (0..5000).map(route).collect();
    office.nodes[1].subnets = vec!["192.168.0.0/24".parse().unwrap()];
    let engine = stored(&office, shared_server("*"));
    assert!(engine.trims_filter(SERVER));
    assert_eq!(filter_text(&engine).matches("192.168.0.0/24").count(), 301);
    assert!(office.reaches(&engine, 2, 1, 443));
}

#[test]
fn a_policy_that_is_too_large_for_the_present_nodes_is_refused() {
    let net = Tailnet::builder().user("alice").nodes(100).build();
    let rule = json!({"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self"], "users": ["root"]});
    let text = json!({"ssh": vec![rule; 3000]}).to_string();
    check(&text, &Tailnet::new().state).unwrap();
    let error = check(&text, &net.state).unwrap_err().to_string();
    assert!(error.contains("the netmap of node 1 is too large"), "{error}");
}

#[test]
fn an_omitted_ssh_check_does_not_become_an_unchecked_login() {
    let names = Vec::from_iter((0..200).map(|number| format!("user{number}")));
    let mut office = TestNodes::of(&Vec::from_iter(names.iter().map(String::as_str)));
    for (id, name) in (1..).zip(&names) {
        office.node(id, name);
    }
    office.tag(1, &["tag:server"]);
    let policy = json!({
        "groups": {"group:checked": names[2..]},
        "ssh": [
            {"action": "accept", "src": ["autogroup:member"], "dst": ["tag:server"],
             "users": ["root"]},
            {"action": "check", "src": ["group:checked"], "dst": ["tag:server"],
             "users": ["root", "localpart:*@example.com"], "acceptEnv": ["X".repeat(500_000)]},
        ],
    });
    let rules = stored(&office, policy).ssh_policy(SERVER).rules;
    let sources = rules.iter().flat_map(|rule| &rule.principals).map(|from| from.node_ip.as_str());
    assert_eq!(Vec::from_iter(sources), ["100.64.0.2", "fd7a:115c:a1e0::2"]);
}

#[test]
fn an_omitted_recorder_does_not_allow_unrecorded_sessions() {
    let mut policy = aliased(1000);
    policy["grants"][0]["app"]["tailscale.com/cap/kubernetes"] =
        json!([{"recorder": ["tag:server"]}]);
    let filter = filter_text(&stored(&office(), policy));
    assert!(filter.contains(r#"[{"enforceRecorder":true}]"#), "{filter}");
}

#[test]
fn a_stored_rule_that_is_too_expensive_to_compile_is_left_out() {
    let office = office();
    let sources = Vec::from_iter((0..5000).map(|number| format!("user{number}@")));
    let policy = json!({
        "postures": {"posture:long": vec!["node:os == 'linux'"; 5000]},
        "grants": [
            {"src": sources, "srcPosture": ["posture:long"], "dst": ["*"], "ip": ["80"]},
            {"src": ["alice@"], "dst": ["tag:server"], "ip": ["22"]},
        ],
        "nodeAttrs": [{"target": ["*"], "attr": ["disable-web-client"]}],
    });
    let engine = stored(&office, policy);
    assert!(office.reaches(&engine, 2, 1, 22));
    assert!(engine.attributes(SERVER).contains_key("disable-web-client"));
    let warnings = engine.omissions().join("\n");
    assert!(warnings.ends_with("all netmaps leave out grants[0]"), "{warnings}");
}

#[test]
fn the_cost_limits_admit_the_policy_of_a_company_of_100000_nodes() {
    crate::check_offline(&Company::new(100_000).policy().to_string()).unwrap();
}

#[test]
#[ignore = "takes half a minute; run it after a change of the cost limits"]
fn the_cost_limits_admit_the_netmaps_of_a_company_of_100000_nodes() {
    let company = Company::new(100_000);
    let net = Tailnet::company(company);
    check(&company.policy().to_string(), &net.state).unwrap();
    let engine = Engine::of(&net.state);
    assert_eq!((engine.cost_warning(), engine.omissions()), (None, Vec::new()));
}

#[test]
fn the_routers_of_a_destination_are_found_among_many_routes() {
    let mut office = office();
    office.nodes[2].subnets =
        (0..=255).map(|n| format!("10.0.{n}.0/24").parse().unwrap()).collect();
    office.nodes[2].exits = vec!["0.0.0.0/0".parse().unwrap(), "::/0".parse().unwrap()];
    for (dst, is_routed) in [("10.0.7.9", true), ("10.0.0.0/8", true), ("10.1.0.0/16", false)] {
        let policy = json!({"grants": [{"src": ["alice@"], "dst": [dst], "ip": ["22"]}]});
        assert_eq!(stored(&office, policy).sees(NodeId(2), NodeId(3)), is_routed, "{dst}");
    }
}

#[test]
fn services_that_exist_only_for_tests_count_towards_the_cost_limit() {
    let services = Vec::from_iter((0..2000).map(|number| format!("svc:s{number}:1")));
    let acl = |dst: Value| json!({"action": "accept", "src": ["alice@"], "dst": dst});
    let policy = json!({
        "acls": [acl(json!(services)), acl(json!(vec!["*:1"; 1000]))],
        "tests": [{"src": "alice@", "accept": services}],
    });
    let error = office().try_engine(&policy.to_string()).map(drop).unwrap_err();
    assert!(error.contains("acls[1] exceeds the compile_bytes limit"), "{error}");
}

#[test]
fn many_targets_of_an_attribute_are_not_searched_for_each_peer() {
    let mut office = office();
    let last = add_nodes(&mut office, 3, 10_000);
    let entry = json!({"target": vec!["alice@"; 5], "attr": ["disable-ipv4"]});
    let engine = stored(&office, json!({"nodeAttrs": vec![entry; 5000]}));
    assert_eq!(Vec::from_iter((1..=last).filter(|id| engine.hides_ipv4(NodeId(*id)))), [2]);
}

#[test]
fn a_router_is_chosen_once_for_many_routes_and_grants_with_via() {
    let mut office = office();
    office.nodes[0].subnets =
        (0..=255).map(|number| format!("10.0.{number}.0/24").parse().unwrap()).collect();
    add_nodes(&mut office, 1, 20);
    let grants = Vec::from_iter((8..=16).map(|bits| {
        let dst = format!("10.0.0.0/{bits}");
        json!({"src": ["alice@"], "dst": [dst], "ip": ["*"], "via": ["tag:server"]})
    }));
    let engine = stored(&office, json!({"grants": grants}));
    let choices = std::cell::Cell::new(0);
    let choose = |routers: &[NodeId]| {
        choices.set(choices.get() + 1);
        routers.first().copied()
    };
    assert_eq!(engine.routes_choosing(NodeId(2), SERVER, &[], Some(&choose)).len(), 256);
    assert_eq!(choices.get(), 1);
}

#[test]
fn the_destinations_of_many_nodes_are_listed_once() {
    let mut office = office();
    let last = add_nodes(&mut office, 3, 5000);
    let grant = json!({"src": ["mallory@"], "dst": ["tag:server"], "ip": ["22"]});
    let engine = stored(&office, json!({"grants": [grant]}));
    assert_eq!(engine.destinations((3..=last).map(NodeId)), [SERVER]);
}

#[test]
fn a_node_that_fails_many_postures_lists_only_the_first() {
    let names = Vec::from_iter((0..100).map(|number| format!("posture:p{number}")));
    let postures =
        Map::from_iter(names.iter().map(|name| (name.clone(), json!(["node:os == 'linux'"]))));
    let grants =
        Vec::from_iter(names.iter().map(
            |name| json!({"src": ["alice@"], "srcPosture": [name], "dst": ["*"], "ip": ["22"]}),
        ));
    let engine = stored(&office(), json!({"postures": postures, "grants": grants}));
    let failed = &engine.failed_postures(office().nodes[1].owner.unwrap())[&NodeId(2)];
    assert_eq!((failed.shown.len(), failed.is_partial), (8, true));
}

#[test]
fn nodes_whose_postures_were_not_tested_are_marked() {
    let mut office = office();
    let last = add_nodes(&mut office, 3, 500);
    let policy = json!({
        "postures": {"posture:long": vec!["node:os == 'linux'"; 1000]},
        "grants": [{"src": ["mallory@"], "srcPosture": ["posture:long"], "dst": ["*"], "ip": ["22"]}],
    });
    let failed = stored(&office, policy).failed_postures(office.nodes[2].owner.unwrap());
    let results = [3, last].map(|id| &failed[&NodeId(id)]);
    assert_eq!(results.map(|node| (node.shown.len(), node.is_partial)), [(1, false), (0, true)]);
}

#[test]
fn a_member_with_many_tags_does_not_cut_off_a_shared_server() {
    let mut office = office();
    add_nodes(&mut office, 3, 1000);
    // Each node has a share of its own, and is listed once for each of its tags.
    for node in &mut office.nodes[3..] {
        node.owner = None;
        node.tags = (0..50).map(|number| format!("tag:t{}", 1000 + node.id.0 + number)).collect();
    }
    add_nodes(&mut office, 2, 1);
    let rules = Vec::from_iter((0..12).map(|number| {
        json!({"action": "accept", "src": ["alice@", "autogroup:tagged"], "dst": ["tag:server"],
               "users": [format!("account{number}")]})
    }));
    let engine = stored(&office, json!({"ssh": rules}));
    let policy = engine.ssh_policy(SERVER);
    let logins = |index: usize| {
        let address = office.nodes[index].addresses[0].to_string();
        policy
            .rules
            .iter()
            .filter(|rule| rule.principals.iter().any(|from| from.node_ip == address))
            .count()
    };
    let [oldest_tagged, newest_tagged, of_alice] = [3, 1002, 1003].map(logins);
    assert_eq!((oldest_tagged, newest_tagged, of_alice), (12, 0, 12));
    let warnings = engine.omissions().join("\n");
    assert!(warnings.ends_with("oldest tagged nodes"), "{warnings}");
}

#[test]
fn a_member_with_many_recorders_does_not_cut_off_a_shared_server() {
    let mut office = office();
    add_nodes(&mut office, 1, 3000);
    let rules = Vec::from_iter((0..200).map(|number| {
        json!({"action": "accept", "src": ["alice@"], "dst": ["tag:server"],
               "users": [format!("account{number}")], "recorder": ["tag:server"]})
    }));
    let policy = stored(&office, json!({"ssh": rules})).ssh_policy(SERVER);
    assert_eq!(policy.rules.len(), 200);
    // The oldest of the eight recorders has two addresses.
    assert_eq!(json!(policy.rules[0]).to_string().matches(":80\"").count(), 9);
}

#[test]
fn a_member_with_many_nodes_does_not_make_a_proxy_refuse_the_sessions_of_others() {
    let mut office = office();
    add_nodes(&mut office, 3, 5000);
    let mut policy = shared_server("autogroup:member");
    policy["grants"][0]["app"]["tailscale.com/cap/kubernetes"] =
        json!([{"recorder": ["tag:server"]}]);
    let requirement = stored(&office, policy).filter(SERVER).pop().unwrap();
    assert!(json!(requirement).to_string().contains("enforceRecorder"));
    // Mallory keeps a share of 512 nodes.
    assert_eq!(requirement.src_ips.len(), 5001 - 512);
}

#[test]
fn a_wide_destination_finds_its_routers_among_50000_routes() {
    let mut office = office();
    add_nodes(&mut office, 3, 500);
    let route = |number: u32| ipnet::IpNet::V4(Ipv4Addr::from_bits(0x0a00_0000 + number).into());
    for (number, node) in (0..).zip(&mut office.nodes[3..]) {
        node.subnets = (100 * number..100 * (number + 1)).map(route).collect();
    }
    // Routes 250 to 40,000.
    let policy = json!({
        "ipsets": {"ipset:wide": ["10.0.0.250-10.0.156.64"]},
        "grants": [{"src": ["alice@"], "dst": ["ipset:wide"], "ip": ["22"]}],
    });
    let engine = stored(&office, policy);
    let seen = (4..504).filter(|id| engine.sees(NodeId(2), NodeId(*id)));
    assert_eq!(Vec::from_iter(seen), Vec::from_iter(6..=404));
}

#[test]
fn many_via_lists_for_the_same_routers_are_refused() {
    let tags = Vec::from_iter((0..500).map(|number| format!("tag:t{number}")));
    let check_with = |via: fn(&str) -> Value| {
        let owners = Map::from_iter(tags.iter().map(|tag| (tag.clone(), json!([]))));
        let grants = Vec::from_iter(tags.iter().map(
            |tag| json!({"src": ["*"], "dst": ["10.0.0.0/8"], "ip": ["22"], "via": via(tag)}),
        ));
        let text = json!({"tagOwners": owners, "grants": grants}).to_string();
        check(&text, &Tailnet::new().state).map(drop)
    };
    check_with(|tag| json!([tag])).unwrap();
    let error = check_with(|tag| json!([tag, "tag:t0"])).unwrap_err().to_string();
    assert!(error.contains("exceeds the compile_steps limit"), "{error}");
}
