//! Parts of Tailscale's reference of the policy syntax that its captured responses do not cover.

use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::tailnet::{TestNodes, device};
use crate::{Document, Owner, Permissions, PolicyUsers};

/// Returns a tailnet: node 1 belongs to ada, and 2 has `tag:web`.
fn tailnet() -> TestNodes {
    let mut tailnet = TestNodes::of(&["ada"]);
    tailnet.node(1, "ada").device = device("macOS", "1.84.0");
    tailnet.node(2, "");
    tailnet.tag(2, &["tag:web"]);
    tailnet
}

/// Returns a policy with these sections that otherwise allows nothing.
fn policy(sections: &Value) -> String {
    let mut policy = json!({"tagOwners": {"tag:web": []}, "acls": []});
    let sections = sections.as_object().unwrap().clone();
    policy.as_object_mut().unwrap().extend(sections);
    policy.to_string()
}

fn grant(src: &str, dst: &str) -> Value {
    json!({"grants": [{"src": [src], "dst": [dst], "ip": ["*"]}]})
}

fn capability(name: &str) -> Value {
    json!({"grants": [{"src": ["ada@"], "dst": ["tag:web"], "app": {name: [{"admin": true}]}}]})
}

fn posture(posture: &Value) -> Value {
    let mut sections = grant("ada@", "tag:web");
    sections["postures"] = json!({"posture:a": posture});
    sections["defaultSrcPosture"] = json!(["posture:a"]);
    sections
}

#[test]
fn autogroup_members_is_autogroup_member_in_every_field() {
    let all = ["autogroup:members"];
    let text = policy(&json!({
        "tagOwners": {"tag:web": all},
        "acls": [{"action": "accept", "src": all, "dst": ["autogroup:members:1", "tag:web:22"]}],
        "ssh": [{"action": "check", "src": all, "dst": ["autogroup:self"], "users": ["root"]}],
        "autoApprovers": {"exitNode": all, "services": {}},
        "nodeAttrs": [{"target": all, "attr": ["drive:share"]}],
        "tests": [{"src": all[0], "accept": ["tag:web:22"]}],
    }));
    let tailnet = tailnet();
    assert!(tailnet.reaches(&tailnet.engine(&text), 1, 2, 22));
    assert_eq!(tailnet.warnings(&text), "");
}

#[test]
fn capabilities_of_tailscales_applications_reach_the_destination() {
    for name in ["golink", "tailsql", "aperture", "pam", "conn25/wiki", "next-product"] {
        let name = format!("tailscale.com/cap/{name}");
        let text = policy(&capability(&name));
        let filter = tailnet().engine(&text).filter(NodeId(2));
        assert!(json!(filter).to_string().contains(&name));
        assert_eq!(tailnet().warnings(&text).is_empty(), !name.contains("next"));
    }
}

#[test]
fn parts_without_effect_are_warnings_and_allow_nothing() {
    let ssh = json!({"action": "accept", "src": ["autogroup:shared"], "dst": ["tag:web"],
        "users": ["root"]});
    for (sections, expected) in [
        (
            json!({"nodeAttrs": [{"target": ["svc:web"], "attr": ["a"]}]}),
            "services have no attributes",
        ),
        (json!({"autoApprovers": {"services": {"svc:web": ["ada@"]}}}), "approves no host"),
        (json!({"tests": [{"src": "ada@", "accept": []}]}), "checks nothing"),
        (grant("group://partner/ops", "*"), "cannot be shared"),
        (grant("tag://partner/ci", "*"), "cannot be shared"),
        (grant("autogroup:shared", "*"), "cannot be shared"),
        (json!({"ssh": [ssh]}), "cannot be shared"),
        (json!({"externalTailnets": {"partner": {"externalID": "1"}}}), "cannot be shared"),
        (grant("user:*@example.org", "*"), "no user has an email address"),
        (json!({"attrConfig": {"custom:a": {"allowSetByNode": true}}}), "only administrators"),
        (json!({"extraDNSRecords": [{"Name": "a", "Value": "192.0.2.1"}]}), "dns add"),
        (json!({"derpMap": {"HomeParams": {"RegionScore": {"1": 2}}}}), "by its latency"),
        (json!({"nodeAttrs": [{"target": ["*"], "attr": ["funnel"]}]}), "no tag has the attribute"),
        (json!({"nodeAttrs": [{"target": ["*"], "attr": ["funnel-ingress"]}]}), "must be a tag"),
        (
            json!({"nodeAttrs": [{"target": ["*"], "attr": ["https://tailscale.com/cap/funnel-ports"]}]}),
            "allows no port",
        ),
        (posture(&json!(["falcon:score NOT SET"])), "no node can match"),
        (posture(&json!(["ip:country NOT SET"])), "no node can match"),
        (posture(&json!(["ip:publicAddress IN ['192.0.2.0/24']"])), "no node can match"),
    ] {
        let tailnet = tailnet();
        let text = policy(&sections);
        let warnings = tailnet.warnings(&text);
        assert!(warnings.starts_with("line 1, column "), "{text}: {warnings}");
        assert!(warnings.contains(expected), "{text}: {warnings}");
        let engine = tailnet.engine(&text);
        assert!(!engine.sees(NodeId(1), NodeId(2)), "{text}");
        assert!(engine.ssh_policy(NodeId(2)).rules.is_empty(), "{text}");
    }
}

#[test]
fn what_tailscale_refuses_or_could_widen_access_stays_refused() {
    let ipset = |line: &str| json!({"ipsets": {"ipset:a": [line]}});
    for sections in [
        capability("tailscale.com/cap/drive-sharer"),
        capability("tailscale.com/app-connectors"),
        grant("svc:web", "*"),
        grant("*", "autogroup:shared"),
        json!({"grants": [{"src": ["*"], "dst": ["*"], "ip": ["*"], "srcPostures": []}]}),
        json!({"acl": []}),
        json!({"tests": [{"src": "ada@", "user": "ada@", "deny": ["tag:web:1"]}]}),
        posture(&json!({"onFailure": {}})),
        posture(&json!({"assertion": ["node:os == 'ios'"]})),
        ipset("10.0.0.9-10.0.0.1"),
        ipset("10.0.0.1-fd00::1"),
    ] {
        assert!(tailnet().try_engine(&policy(&sections)).is_err(), "{sections}");
    }
}

#[test]
fn postures_can_be_objects_and_have_all_documented_conditions() {
    let alerts = json!({"showAlerts": ["warn-in-client"]});
    for (conditions, is_met) in [
        (json!({"assertions": ["node:os == 'macos'"], "onFailure": alerts}), true),
        (json!({"assertions": ["node:os == 'linux'"]}), false),
        (json!(["node:tsAutoUpdate == 'false'"]), true),
        (json!(["node:tsAutoUpdate == 'true'"]), false),
        (json!(["custom:lost NOT SET"]), true),
    ] {
        let tailnet = tailnet();
        let engine = tailnet.engine(&policy(&posture(&conditions)));
        assert_eq!(tailnet.reaches(&engine, 1, 2, 22), is_met, "{conditions}");
    }
}

#[test]
fn an_ipset_can_add_and_remove_ranges() {
    let lines = ["add 10.0.0.5-10.0.0.20", "remove 10.0.0.7-10.0.0.19", "add fd00::5-fd00::9"];
    let text = json!({"ipsets": {"ipset:a": lines}}).to_string();
    let document = Document::parse(&text, &PolicyUsers::default()).unwrap();
    let texts = document.names.ipsets["ipset:a"].texts();
    assert_eq!(texts, ["10.0.0.5-10.0.0.6", "10.0.0.20", "fd00::5-fd00::9"]);
}

#[test]
fn autogroup_tagged_can_own_tags_and_approve_routes() {
    let tagged = ["autogroup:tagged"];
    let sections = json!({"tagOwners": {"tag:db": tagged}, "autoApprovers": {"exitNode": tagged}});
    let tailnet = tailnet();
    let engine = tailnet.engine(&policy(&sections));
    let approved = |id| engine.approved_routes(NodeId(id), &["::/0".parse().unwrap()]).len();
    assert_eq!([1, 2].map(approved), [0, 1]);
    let permissions = Permissions::new(1, engine.document().clone(), Default::default());
    assert!(permissions.owned_tags(Owner::Tags(&["tag:web".into()])).contains("tag:db"));
    assert!(permissions.owned_tags(Owner::User(&tailnet.users[0])).is_empty());
}
