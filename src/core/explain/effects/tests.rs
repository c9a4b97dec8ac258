//! Effects of changes to a small tailnet.

use std::sync::Arc;

use hydrascale_netmap::testing::config;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    DnsOverrides, Nameserver, Nameservers, OverrideDns, RenameUser, SetNodeIpv4,
};
use hydrascale_state::UserRole;
use hydrascale_state::testing::{Tailnet, done_id, op};
use serde_json::{Value, json};

use super::*;

const LAPTOP: NodeId = NodeId(1);
const DESK: NodeId = NodeId(3);
const DB: NodeId = NodeId(4);
const ROUTER: NodeId = NodeId(5);
const OFFICE: &str = "192.168.0.0/16";

#[test]
fn an_automatic_approval_shows_the_laptop_that_takes_over_a_subnet() {
    let effects = effects_of(tailnet(), |net| {
        edit(net, "/autoApprovers", json!({"routes": {OFFICE: ["autogroup:member"]}}));
        route(net, LAPTOP, "192.168.1.0/24");
    });
    assert_has(
        &effects,
        "192.168.1.0/24 is taken over by laptop from router (route 192.168.0.0/16)",
    );
    assert_has(&effects, "alice, bob could route any part of 192.168.0.0/16 without approval");
    assert_eq!(risks(&effects), ["takeover", "potential"]);
}

#[test]
fn only_the_destinations_and_routers_of_lost_access_must_enforce_a_change() {
    fn grants(net: &mut Tailnet, grants: &[(&str, &str)]) {
        let grant = |(src, dst): &(&str, &str)| json!({"src": [src], "dst": [dst], "ip": ["*"]});
        let policy = json!({
            "tagOwners": {"tag:db": [], "tag:router": []},
            "grants": Vec::from_iter(grants.iter().map(grant)),
        });
        net.set_policy(&policy.to_string());
    }
    fn enforcing(rules: &[(&str, &str)], change: impl FnOnce(&mut Tailnet)) -> Vec<NodeId> {
        let mut net = tailnet();
        grants(&mut net, rules);
        let before = input(&net);
        change(&mut net);
        Vec::from_iter(enforcers([&before, &input(&net)], &config(), net.now).unwrap())
    }
    let delete = |id: NodeId| move |net: &mut Tailnet| drop(net.ok(op::delete_node(id.0)));
    let rules = [("alice@", "tag:db"), ("*", OFFICE), ("autogroup:member", "autogroup:self")];
    assert_eq!(enforcing(&rules, delete(LAPTOP)), [NodeId(2), DB, ROUTER]);
    assert_eq!(enforcing(&rules, delete(DESK)), [ROUTER]);
    assert_eq!(enforcing(&rules[..1], delete(DB)), []);
    assert_eq!(enforcing(&[("*", "tag:db")], delete(DESK)), [DB]);
    assert_eq!(enforcing(&rules, |net| grants(net, &rules[1..])), [DB]);
    assert_eq!(enforcing(&rules[..2], |net| grants(net, &rules[..1])), [ROUTER]);
    assert_eq!(enforcing(&rules[..1], |net| grants(net, &rules)), []);
}

#[test]
fn a_wider_rule_for_a_requestable_group_shows_who_could_use_it() {
    let effects = effects_of(tailnet(), |net| edit(net, "/grants/2/dst", json!(["*"])));
    assert_eq!(effects.gained.total, 0);
    assert_has(
        &effects,
        "alice, bob could request group:oncall and reach \
         alice, bob, tag:router (laptop, phone, desk, router): tcp:5432",
    );
    assert_eq!(risks(&effects), ["potential"]);
}

#[test]
fn a_requestable_group_without_its_posture_is_wider() {
    let rule = grant("group:oncall", "tag:db", "tcp:5432");
    let effects = effects_of(tailnet(), |net| edit(net, "/grants/2", rule));
    assert_has(&effects, "alice, bob could request group:oncall and reach tag:db (db): tcp:5432");
}

#[test]
fn new_owners_of_a_tag_could_gain_its_access() {
    let effects =
        effects_of(tailnet(), |net| edit(net, "/tagOwners/tag:prod", json!(["autogroup:member"])));
    assert_has(&effects, "alice, bob could assign tag:prod and reach tag:db (db): all ports");
    assert_eq!(risks(&effects), ["potential"]);
}

#[test]
fn an_empty_policy_opens_the_tailnet() {
    let effects = effects_of(tailnet(), |net| net.set_policy("{}"));
    assert_eq!(risks(&effects)[..2], ["open_tailnet", "wide_gain"]);
    assert_eq!(effects.lost.total, 0);
}

#[test]
fn a_subnet_and_a_name_lose_their_last_host() {
    let mut net = tailnet();
    net.add_alias("gateway.example.org", "router");
    let effects = effects_of(net, |net| net.delete(ROUTER));
    assert_has(&effects, "192.168.0.0/16 loses its last router (router)");
    assert_has(&effects, "gateway.example.org loses its last host (router)");
    assert_has(&effects, "alice, bob (laptop, phone, desk) -> 192.168.0.0/16: all ports");
    assert_eq!(risks(&effects), ["last_host"]);
}

#[test]
fn a_tagged_laptop_loses_its_owner() {
    let effects = effects_of(tailnet(), |net| net.tag(LAPTOP, &["tag:prod"]));
    assert_has(&effects, "laptop (alice) loses its owner and belongs to tag:prod");
    assert_has(&effects, "tag:prod (laptop) -> tag:db (db): 0-21, 23-65535, udp:22");
    assert!(risks(&effects).contains(&"owner_lost"));
}

#[test]
fn a_new_name_or_address_is_risky_if_the_policy_uses_the_old_one() {
    let rename = |user_id| Op::from(RenameUser { user_id, name: "carol".to_owned() });
    let address = u32::from_be_bytes([100, 64, 9, 9]);
    let set_ip = |node: NodeId| Op::from(SetNodeIpv4 { node_id: node.0, address });
    for (command, expected) in
        [(rename(1), true), (rename(2), false), (set_ip(DB), true), (set_ip(DESK), false)]
    {
        let mut net = tailnet();
        let db = net.state.node(DB).unwrap().ipv4.unwrap().to_string();
        edit(&mut net, "/grants/0/dst", json!([db]));
        let effects = effects_of(net, |net| {
            net.ok(command);
        });
        assert_eq!(risks(&effects).contains(&"wide_loss"), expected, "{effects:#?}");
    }
}

#[test]
fn a_promotion_is_risky_and_a_demotion_is_not() {
    for (role, expected) in [(UserRole::Admin, true), (UserRole::Member, false)] {
        let mut net = tailnet();
        net.ok(op::set_role(2, UserRole::Auditor));
        let effects = effects_of(net, |net| {
            net.ok(op::set_role(2, role));
        });
        assert_eq!(risks(&effects).contains(&"role"), expected, "{effects:#?}");
    }
}

#[test]
fn fewer_checks_or_recordings_of_ssh_sessions_are_risky() {
    let rule = |period: &str, recorder: Value| {
        json!([{
            "action": "check", "src": ["alice@"], "dst": ["tag:db"], "users": ["root"],
            "checkPeriod": period, "recorder": recorder,
        }])
    };
    for (new, expected) in [
        (rule("100h", json!(["tag:prod"])), true),
        (rule("1h", json!([])), true),
        (rule("always", json!(["tag:prod"])), false),
    ] {
        let mut net = tailnet();
        edit(&mut net, "/ssh", rule("1h", json!(["tag:prod"])));
        let effects = effects_of(net, |net| edit(net, "/ssh", new));
        assert_eq!(risks(&effects).contains(&"weaker_ssh"), expected, "{effects:#?}");
    }
}

#[test]
fn wide_access_between_two_subnets_is_risky() {
    let mut net = tailnet();
    route(&mut net, DB, "10.0.0.0/24");
    let effects = effects_of(net, |net| edit(net, "/grants/3", grant("10.0.0.0/24", OFFICE, "*")));
    assert_has(&effects, "10.0.0.0/24 -> 192.168.0.0/16: all ports");
    assert!(risks(&effects).contains(&"wide_gain"), "{effects:#?}");
}

#[test]
fn a_broad_rule_is_risky_even_if_no_node_matches_it() {
    for (src, dst, ip, shown) in [
        ("group:new@default", "*", "*", "group:new@default -> *: all ports"),
        ("tag:prod", "*", "*", "tag:prod -> *: all ports"),
        ("*", "tag:prod", "*", "* -> tag:prod: all ports"),
        ("*", "10.0.0.0/8", "*", "* -> 10.0.0.0/8: all ports"),
        ("*", "autogroup:internet", "*", "* -> autogroup:internet: all ports"),
        ("*", "tag:db", "tcp:22", "* -> tag:db: tcp:22"),
    ] {
        let effects = effects_of(tailnet(), |net| edit(net, "/grants/3", grant(src, dst, ip)));
        assert_has(&effects, &format!("future devices that match {shown}"));
        assert_eq!(risks(&effects), ["wider_rule"], "{shown}");
    }
}

#[test]
fn the_risk_of_new_access_names_its_cause() {
    for (src, dst, ip, cause) in [
        ("*", "*", "tcp:8080", "the new access covers most nodes"),
        ("10.0.0.0/24", OFFICE, "*", "the new access gives full control of a destination"),
        ("*", "tag:prod", "*", "a rule has a very broad source"),
        ("group:new@default", "*", "*", "a rule has a very broad destination"),
        ("group:new@default", "tag:db", "*", "a rule gives full control of its destination"),
    ] {
        let mut net = tailnet();
        route(&mut net, DB, "10.0.0.0/24");
        let effects = effects_of(net, |net| edit(net, "/grants/3", grant(src, dst, ip)));
        assert!(effects.risks.iter().any(|risk| risk.text == cause), "{cause}: {effects:#?}");
    }
}

#[test]
fn a_narrower_rule_is_not_a_potential_gain() {
    let rule = grant("alice@", "192.168.1.0/24", "tcp:443");
    assert_eq!(effects_of(tailnet(), |net| edit(net, "/grants/1", rule)).potential.total, 0);
}

#[test]
fn a_weaker_posture_is_risky_even_if_all_nodes_met_it() {
    for (pointer, value) in [
        ("/grants/2", grant("group:oncall", "tag:db", "tcp:5432")),
        ("/postures/posture:mac", json!(["node:os IN ['macos', 'ios']"])),
    ] {
        let effects = effects_of(tailnet(), |net| edit(net, pointer, value));
        assert_has(
            &effects,
            "group:oncall -> tag:db: tcp:5432 no longer needs the same device posture",
        );
        assert!(effects.is_risky());
    }
}

#[test]
fn a_new_approver_and_the_removal_of_a_rule_in_use_are_risky() {
    let mut net = tailnet();
    edit(&mut net, "/groups/group:leads", json!(["alice@"]));
    let joined = effects_of(net, |net| edit(net, "/groups/group:leads", json!(["alice@", "bob@"])));
    assert_eq!(risks(&joined), ["potential"]);
    let removed =
        effects_of(tailnet(), |net| edit(net, "/grants/0", grant("tag:prod", "tag:db", "*")));
    assert_eq!(risks(&removed), ["wide_loss"]);
}

#[test]
fn a_request_is_not_credited_with_what_every_member_gains() {
    let login = json!([{"action": "accept", "src": ["autogroup:member"], "dst": ["tag:db"], "users": ["root"]}]);
    for (pointer, value) in [("/ssh", login), ("", json!({}))] {
        let potential = effects_of(tailnet(), |net| edit(net, pointer, value)).potential;
        assert!(potential.items.iter().all(|item| item.means != "request"), "{potential:#?}");
    }
}

#[test]
fn a_withdrawn_route_falls_back_to_a_wider_one() {
    let mut net = tailnet();
    route(&mut net, LAPTOP, "192.168.1.0/24");
    assert_has(
        &effects_of(net, |net| net.set_routes(LAPTOP, &[])),
        "192.168.1.0/24 is taken over by router from laptop (route 192.168.0.0/16)",
    );
}

#[test]
fn an_offline_standby_or_a_later_expiry_does_not_hide_the_loss_of_a_router() {
    let mut net = tailnet();
    route(&mut net, DB, OFFICE);
    net.start_replica(1);
    net.connect(ROUTER, 1);
    let withdrawn = effects_of(net, |net| net.set_routes(ROUTER, &[]));
    assert_has(&withdrawn, "192.168.0.0/16 loses its last online router (offline: db)");
    assert!(risks(&withdrawn).contains(&"last_host"));
    assert_eq!(risks(&effects_of(tailnet(), |net| net.expire(ROUTER, Some(60_000)))), ["expiring"]);
}

#[test]
fn the_loss_of_the_last_relay_is_risky() {
    let relays = |regions: Value| {
        json!({"derpMap": {"OmitDefaultRegions": true, "Regions": regions}}).to_string()
    };
    let mut net = tailnet();
    net.set_policy(&relays(json!({"8": {"Nodes": [{"Name": "8a", "HostName": "far.test"}]}})));
    assert_eq!(risks(&effects_of(net, |net| net.set_policy(&relays(json!({}))))), ["last_relay"]);
}

#[test]
fn only_the_fields_of_an_entry_have_the_names_of_the_protocol() {
    let effects = effects_of(tailnet(), |net| net.rename(DESK, "tower"));
    assert_has(&effects, "device details of desk");
    assert!(json!(effects).to_string().contains("node field Name"));
}

#[test]
fn the_loss_of_a_name_server_or_of_magic_dns_is_risky() {
    let set = |net: &mut Tailnet, dns: DnsOverrides| {
        net.ok(Op::OverrideDns(OverrideDns { set: Some(dns) }));
    };
    let mut net = tailnet();
    let address = net.state.node(DB).unwrap().ipv4.unwrap().to_string();
    let servers = vec![Nameserver { address, use_with_exit_node: false }];
    set(&mut net, DnsOverrides { global: Some(Nameservers { servers }), ..Default::default() });
    assert_eq!(risks(&effects_of(net, |net| net.delete(DB))), ["last_host"]);
    let off = DnsOverrides { magic_dns: Some(false), ..Default::default() };
    assert!(effects_of(tailnet(), |net| set(net, off)).risks[0].text.ends_with("stop resolving"));
}

#[test]
fn a_very_short_key_expiry_is_risky() {
    let effects = effects_of(tailnet(), |net| {
        net.ok(op::change_setting("node.expiry", Some(1000)));
    });
    assert_eq!(effects.risks[0].text, "nodes expire 1s after each login");
}

#[test]
fn routine_changes_have_effects_but_no_risk() {
    let changes: [fn(&mut Tailnet); 8] = [
        |net| edit(net, "/groups/group:oncall", json!(["stranger@example.org"])),
        |net| edit(net, "/grants/0/dst", json!(["tag:db", "tag:prod"])),
        |net| net.rename(DESK, "tower"),
        |net| net.delete(LAPTOP),
        |net| net.suspend(2, true),
        |net| route(net, DB, "10.0.0.0/24"),
        |net| net.set_extra_record("wiki.example.org", "10.0.0.1"),
        |net| edit(net, "/grants/0/ip", json!(["tcp:22", "tcp:443"])),
    ];
    for change in changes {
        let effects = effects_of(tailnet(), change);
        assert!(!effects.is_empty() && !effects.is_risky(), "{effects:#?}");
    }
    assert!(effects_of(tailnet(), |_| {}).is_empty());
}

#[test]
fn only_the_difference_is_listed_and_cited() {
    let rule = grant("autogroup:member", "tag:db", "tcp:22-23");
    let comparison = compare(tailnet(), |net| edit(net, "/grants/0", rule));
    let effects = comparison.effects(&Authority::UNLIMITED);
    assert_has(&effects, "alice (laptop, phone) -> tag:db (db): tcp:23");
    assert_has(&effects, "bob (desk) -> tag:db (db): tcp:22-23");
    let [gained, lost] = comparison.cited();
    assert_eq!((gained.entries.len(), lost.entries.len()), (2, 0));
    assert_eq!(gained.entries[0].src.selector, "autogroup:member");
}

#[test]
fn access_between_the_nodes_of_each_user_has_a_condition() {
    let mut net = tailnet();
    net.join(6, 106, "bob").unwrap();
    edit(&mut net, "/grants", json!([]));
    let own = json!([grant("autogroup:member", "autogroup:self", "*")]);
    assert_has(
        &effects_of(net, |net| edit(net, "/grants", own)),
        "alice, bob (laptop, phone, desk, host6) -> alice, bob (laptop, phone, desk, host6): \
         all ports (only between nodes of the same user)",
    );
}

#[test]
fn an_ssh_login_without_its_check_is_a_gain_and_not_a_loss() {
    let rule = |action: &str| json!([{"action": action, "src": ["alice@"], "dst": ["tag:db"], "users": ["root"]}]);
    for (hostinfo, suffix) in [
        (r#"{"sshHostKeys": ["ssh-ed25519 AAAA"]}"#, ""),
        ("{}", ", once Tailscale SSH is on and port 22 is open"),
    ] {
        let mut net = tailnet();
        net.report(DB, hostinfo);
        edit(&mut net, "/ssh", rule("check"));
        let effects = effects_of(net, |net| edit(net, "/ssh", rule("accept")));
        assert_has(&effects, &format!("alice (laptop, phone) -> tag:db (db): ssh:root{suffix}"));
        assert_eq!(effects.lost.total, 0, "{effects:#?}");
    }
}

#[test]
fn a_user_without_a_node_could_gain_a_capability() {
    let mut net = tailnet();
    net.ok(op::create_user("carol"));
    let rule = json!({"src": ["carol@"], "dst": ["tag:db"], "app": {"a.test/b": [{"mode": "rw"}]}});
    assert_has(
        &effects_of(net, |net| edit(net, "/grants/3", rule)),
        r#"carol could sign in on a device and reach tag:db (db): app:a.test/b {"mode":"rw"}"#,
    );
}

#[test]
fn the_fingerprint_ignores_presence_and_covers_what_is_left_out() {
    let delete_all = |prepare: fn(&mut Tailnet)| {
        let mut net = tailnet();
        for number in 6..=80 {
            net.join(number, number + 100, "bob").unwrap();
        }
        prepare(&mut net);
        effects_of(net, |net| (1..=80).for_each(|id| net.delete(NodeId(id))))
    };
    let plain = delete_all(|_| {});
    assert_eq!((plain.nodes.items.len(), plain.nodes.total), (50, 80));
    let online = delete_all(|net| {
        net.start_replica(1);
        net.connect(ROUTER, 1);
    });
    assert_eq!(online.fingerprint, plain.fingerprint);
    let renamed = delete_all(|net| net.rename(NodeId(80), "last"));
    assert_eq!(renamed.sections(), plain.sections());
    assert_ne!(renamed.fingerprint, plain.fingerprint);
}

#[test]
fn a_caller_cannot_tell_apart_what_it_may_not_read() {
    for scopes in [&["dns"][..], &["devices:core"], &["devices:core", "user:2"]] {
        let [closed, open] = [r#"{"grants": []}"#, "{}"].map(|policy| {
            let mut net = tailnet();
            net.set_policy(policy);
            let key = Credential::ApiKeyId(done_id(&net.ok(op::api_key(1, None, scopes))));
            let caller = Authority::of_caller(&net.state, Some(&key)).unwrap();
            compare(net, |net| net.delete(LAPTOP)).effects(&caller)
        });
        assert_eq!(closed, open);
        assert!(open.filtered);
        assert_eq!(json!(open).to_string().contains("laptop"), scopes == ["devices:core"]);
    }
}

#[test]
fn a_member_gets_the_same_effects_without_a_comparison_of_all_access() {
    let mut net = tailnet();
    let member = Authority::of_caller(&net.state, Some(&Credential::UserId(1))).unwrap();
    let before = input(&net);
    net.delete(LAPTOP);
    let [own, full] = [&member, &Authority::UNLIMITED]
        .map(|caller| Comparison::for_reader([&before, &input(&net)], caller, &config(), net.now));
    assert!(own.lost().next().is_none() && full.lost().next().is_some());
    assert_eq!(own.effects(&member), full.effects(&member));
}

#[test]
fn a_comparison_at_its_limit_says_so_and_invents_nothing() {
    let net = tailnet();
    let same = input(&net);
    for limit in (0..6000).step_by(100) {
        let meter = Meter::new("steps", limit);
        let comparison =
            Comparison::within([&same, &same], &Authority::UNLIMITED, &config(), net.now, &meter);
        let effects = comparison.effects(&Authority::UNLIMITED);
        assert!(limit > 0 || meter.is_exceeded());
        assert_eq!(risks(&effects) == ["incomplete"], meter.is_exceeded());
        assert!(effects.sections().is_empty());
    }
}

fn tailnet() -> Tailnet {
    let mut net = Tailnet::builder().user("alice").user("bob").build();
    for (number, name) in (1..).zip(["laptop", "phone", "desk", "db", "router"]) {
        let id = net.join(number, number + 100, if number < 3 { "alice" } else { "bob" }).unwrap();
        net.rename(id, name);
    }
    net.set_policy(&policy().to_string());
    net.tag(DB, &["tag:db"]);
    net.tag(ROUTER, &["tag:router"]);
    route(&mut net, ROUTER, OFFICE);
    net.ok(op::requestable("group:oncall"));
    net
}

fn policy() -> Value {
    let mut on_call = grant("group:oncall", "tag:db", "tcp:5432");
    on_call["srcPosture"] = json!(["posture:mac"]);
    json!({
        "groups": {"group:oncall": [], "group:leads": []},
        "tagOwners": {"tag:db": [], "tag:router": [], "tag:prod": []},
        "postures": {"posture:mac": ["node:os == 'macos'"]},
        "autoApprovers": {},
        "ssh": [],
        "grants": [
            grant("alice@", "tag:db", "tcp:22"),
            grant("autogroup:member", OFFICE, "*"),
            on_call,
            grant("tag:prod", "tag:db", "*"),
        ],
    })
}

fn grant(src: &str, dst: &str, ip: &str) -> Value {
    json!({"src": [src], "dst": [dst], "ip": [ip]})
}

/// Sets the initial policy with one value replaced.
fn edit(net: &mut Tailnet, pointer: &str, value: Value) {
    let mut edited = policy();
    *edited.pointer_mut(pointer).unwrap() = value;
    net.set_policy(&edited.to_string());
}

fn route(net: &mut Tailnet, node: NodeId, prefix: &str) {
    net.report(node, &json!({"OS": "linux", "RoutableIPs": [prefix]}).to_string());
    net.set_routes(node, &[prefix]);
}

#[test]
fn a_change_that_keeps_the_rules_has_the_same_effects_for_less_work() {
    let changes: [fn(&mut Tailnet); 2] = [
        |net| net.rename(LAPTOP, "other"),
        |net| net.set_extra_record("wiki.example.com", "10.0.0.1"),
    ];
    for change in changes {
        let mut net = tailnet();
        let before = input(&net);
        net.take_change();
        change(&mut net);
        let (followed, _) = before.follow(1, Arc::new(net.state.clone()), net.take_change());
        let [(short, short_steps), (complete, complete_steps)] =
            [followed, input(&net)].map(|after| {
                let meter = meter_for([&before, &after]);
                let comparison = Comparison::within(
                    [&before, &after],
                    &Authority::UNLIMITED,
                    &config(),
                    net.now,
                    &meter,
                );
                (json!(comparison.effects(&Authority::UNLIMITED)), meter.usage())
            });
        assert_eq!(short, complete);
        assert_ne!(short["netmaps"]["total"], 0);
        assert!(short_steps < complete_steps, "{short_steps} of {complete_steps}");
    }
}

#[test]
fn the_sides_share_their_devices_only_if_these_are_equal() {
    let is_shared = |change: fn(&mut Tailnet)| {
        let mut net = tailnet();
        let before = input(&net);
        net.take_change();
        change(&mut net);
        let (after, _) = before.follow(1, Arc::new(net.state.clone()), net.take_change());
        let config = config();
        let sides = |inputs: [&NetmapInput; 2]| {
            let contexts = inputs.map(|input| NodeContext { config: &config, input, now: net.now });
            Side::pair(contexts, &meter_for(inputs))
        };
        let ([old, new], [expected, _]) = (sides([&before, &after]), sides([&after, &before]));
        assert!(new.devices == expected.devices);
        Arc::ptr_eq(&old.devices, &new.devices)
    };
    assert!(is_shared(|net| net.rename(LAPTOP, "other")));
    assert!(is_shared(|net| net.set_extra_record("wiki.example.com", "10.0.0.1")));
    assert!(!is_shared(|net| net.expire(LAPTOP, Some(-1))));
    assert!(!is_shared(|net| net.delete(LAPTOP)));
    assert!(!is_shared(|net| {
        net.ok(op::report_hostinfo(LAPTOP.0, r#"{"sshHostKeys": ["ssh-ed25519 AAAA"]}"#));
    }));
}

fn input(net: &Tailnet) -> NetmapInput {
    let input = NetmapInput::of(0, Arc::new(net.state.clone()));
    assert!(input.engine.parse_errors().is_none(), "{:?}", input.engine.parse_errors());
    input
}

fn compare(mut net: Tailnet, change: impl FnOnce(&mut Tailnet)) -> Comparison {
    let before = input(&net);
    change(&mut net);
    Comparison::of(&before, &input(&net), &config(), net.now)
}

fn effects_of(net: Tailnet, change: impl FnOnce(&mut Tailnet)) -> Effects {
    compare(net, change).effects(&Authority::UNLIMITED)
}

fn risks(effects: &Effects) -> Vec<&str> {
    effects.risks.iter().map(|risk| risk.code.as_str()).collect()
}

#[track_caller]
fn assert_has(effects: &Effects, text: &str) {
    let sections = effects.sections();
    assert!(sections.iter().any(|(_, texts)| texts.items.contains(&text)), "{sections:#?}");
}
