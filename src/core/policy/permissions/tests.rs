use std::sync::Arc;

use hydrascale_proto::state::v1::{Settings, UpdateSettings};
use hydrascale_state::UserRole;
use hydrascale_state::testing::{Tailnet, settings};
use hydrascale_types::{NodeId, Timestamp, UserId};

use super::*;
use crate::Engine;

fn user(id: u64, name: &str, role: UserRole) -> Arc<User> {
    Arc::new(User {
        id: UserId(id),
        name: name.to_owned(),
        display_name: String::new(),
        email: format!("{name}@example.com"),
        picture_url: String::new(),
        provider: String::new(),
        provider_id: String::new(),
        created_at: Timestamp::default(),
        role,
        ..User::default()
    })
}

fn permissions(text: &str, users: Vec<Arc<User>>) -> Permissions {
    let document = Document::parse(text, &PolicyUsers::default()).unwrap();
    Permissions::new(1, Arc::new(document), PolicyUsers::some(users))
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

fn routes(texts: &[&str]) -> Vec<IpNet> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

const OWNERS: &str = r#"{
    "groups": {"group:ops": ["bob@example.com"]},
    "tagOwners": {
        "tag:web": ["alice@"],
        "tag:db": ["group:ops"],
        "tag:all": ["autogroup:member"],
        "tag:prod": ["tag:web", "tag:loop"],
        "tag:loop": ["tag:prod"],
        "tag:none": [],
    },
}"#;

#[test]
fn a_tag_is_owned_by_name_by_group_by_role_and_through_tags() {
    let alice = user(1, "alice", UserRole::Member);
    let bob = user(2, "bob", UserRole::Member);
    let carol = user(3, "carol", UserRole::Admin);
    let dave = user(4, "dave", UserRole::Auditor);
    let users = vec![alice.clone(), bob.clone(), carol.clone(), dave.clone()];
    let permissions = permissions(OWNERS, users);
    let all =
        texts(&["tag:web", "tag:db", "tag:all", "tag:prod", "tag:loop", "tag:none", "tag:lost"]);
    let (web, ops) = (texts(&["tag:web"]), texts(&["tag:other"]));
    for (owner, owned) in [
        (Owner::User(&alice), &["tag:web", "tag:all", "tag:prod", "tag:loop"][..]),
        (Owner::User(&bob), &["tag:db", "tag:all"]),
        (
            Owner::User(&carol),
            &["tag:web", "tag:db", "tag:all", "tag:prod", "tag:loop", "tag:none"],
        ),
        (Owner::User(&dave), &["tag:all"]),
        (Owner::Tags(&web), &["tag:web", "tag:prod", "tag:loop"]),
        (Owner::Tags(&ops), &[]),
    ] {
        let grant = permissions.grant(owner, &all);
        assert_eq!((grant.tags, grant.policy_version), (texts(owned), 1), "{owner:?}");
    }
    assert!(permissions.defines("tag:none") && !permissions.defines("tag:lost"));
}

#[test]
fn an_ambiguous_user_name_owns_no_tag() {
    let alice = user(1, "alice", UserRole::Member);
    let twin = Arc::new(User { id: UserId(2), ..(*alice).clone() });
    let permissions = permissions(OWNERS, vec![alice.clone(), twin]);
    let grant = permissions.grant(Owner::User(&alice), &texts(&["tag:web"]));
    assert!(grant.tags.is_empty());
}

#[test]
fn under_an_old_policy_only_administrators_set_tags_without_owners() {
    let alice = user(1, "alice", UserRole::Member);
    let text = "tagOwners:\n  tag:web: [alice]\nacls: []\n";
    let permissions = permissions(text, vec![alice.clone()]);
    assert!(permissions.defines("tag:test"));
    let grant = permissions.grant(Owner::User(&alice), &texts(&["tag:test", "tag:web"]));
    assert_eq!(grant.tags, ["tag:web"]);
}

const APPROVERS: &str = r#"{
    "tagOwners": {"tag:router": []},
    "autoApprovers": {
        "routes": {
            "10.0.0.0/8": ["alice@", "tag:router"],
            "0.0.0.0/0": ["tag:router"],
            "fd00::/8": ["autogroup:member"],
        },
        "exitNode": ["alice@"],
    },
}"#;

#[test]
fn routes_inside_a_key_are_approved_and_exit_routes_only_by_their_own_list() {
    let alice = user(1, "alice", UserRole::Member);
    let bob = user(2, "bob", UserRole::Member);
    let permissions = permissions(APPROVERS, vec![alice.clone(), bob.clone()]);
    let router = texts(&["tag:router"]);
    let wanted = routes(&[
        "::/0",
        "192.168.0.0/24",
        "10.1.0.0/16",
        "10.0.0.0/8",
        "fd00:1::/32",
        "0.0.0.0/0",
        "0.0.0.0/1",
    ]);
    for (owner, approved) in [
        (
            Owner::User(&alice),
            &["0.0.0.0/0", "10.0.0.0/8", "10.1.0.0/16", "::/0", "fd00:1::/32"][..],
        ),
        (Owner::User(&bob), &["fd00:1::/32"]),
        (Owner::Tags(&router), &["0.0.0.0/1", "10.0.0.0/8", "10.1.0.0/16", "192.168.0.0/24"]),
    ] {
        let (document, users) = (&permissions.document, &permissions.users);
        let found = approved_routes(&State::default(), document, users, owner, &wanted);
        assert_eq!(found, routes(approved), "{owner:?}");
    }
}

#[test]
fn open_routes_exclude_approved_ones_and_those_set_by_an_administrator() {
    let permissions = permissions(APPROVERS, vec![user(1, "alice", UserRole::Member)]);
    let mut node = hydrascale_state::testing::node(1);
    node.user_id = Some(UserId(1));
    node.hostinfo = Arc::new(hydrascale_state::HostinfoSummary {
        routable_ips: routes(&["10.1.0.7/16", "10.2.0.0/16", "10.3.0.0/16", "172.16.0.0/12"]),
        ..Default::default()
    });
    let state = State::default();
    node.approved_routes = routes(&["10.3.0.0/16"]);
    assert_eq!(permissions.open_routes(&state, &node), routes(&["10.2.0.0/16"]));
    node.routes_set_under = 1;
    assert!(permissions.open_routes(&state, &node).is_empty());
}

#[test]
fn a_route_inside_the_tailnet_needs_an_entry_inside_it() {
    let policy = r#"{"autoApprovers": {"routes": {
        "0.0.0.0/0": ["alice@"], "100.0.0.0/8": ["alice@"], "::/0": ["alice@"],
        "100.64.0.0/24": ["alice@"]}}}"#;
    let permissions = permissions(policy, vec![user(1, "alice", UserRole::Member)]);
    let mut net = Tailnet::builder().user("alice").build();
    let id = net.join(1, 1, "alice").unwrap();
    for (route, is_approved) in [
        ("100.99.0.5/32", false),
        ("100.64.0.0/10", false),
        ("fd7a:115c:a1e0::5/128", false),
        ("::ffff:100.99.0.5/128", false),
        ("100.64.0.1/32", false),
        ("100.64.0.128/25", true),
        ("100.20.0.0/14", true),
        ("fd7a:115c:a1e0:b1a:0:7:a01:0/120", true),
    ] {
        net.report(id, &format!(r#"{{"RoutableIPs":["{route}"]}}"#));
        let open = permissions.open_routes(&net.state, net.state.node(id).unwrap());
        assert_eq!(!open.is_empty(), is_approved, "{route}");
    }
}

impl Engine {
    /// Returns the routes that the policy approves, of the wanted ones, for a node that the engine
    /// knows.
    pub(crate) fn approved_routes(&self, id: NodeId, wanted: &[IpNet]) -> Vec<IpNet> {
        let index = self.table().index(id);
        let Some(node) = index.and_then(|index| self.table().node(index)) else {
            return Vec::new();
        };
        let users = &self.table().users;
        let owner = match node.owner.and_then(|id| users.user(id)) {
            Some(user) => Owner::User(user),
            None => Owner::Tags(&node.tags),
        };
        approved_routes(&State::default(), self.document(), users, owner, wanted)
    }
}

#[test]
fn the_first_entry_with_a_pool_that_targets_the_owner_gives_its_ranges() {
    let (alice, bob) = (user(1, "alice", UserRole::Member), user(2, "bob", UserRole::Member));
    let text = r#"{
        "groups": {"group:ops": ["bob@"]},
        "tagOwners": {"tag:web": [], "tag:db": []},
        "nodeAttrs": [
            {"target": ["*"], "attr": ["drive:share"]},
            {"target": ["100.64.0.0/10", "group:ops"], "ipPool": ["100.82.0.0/16", "100.81.0.0/16"]},
            {"target": ["tag:web", "bob@"], "ipPool": ["100.83.0.9/24"]},
            LAST
        ],
    }"#;
    let users = vec![alice.clone(), bob.clone()];
    let some = permissions(&text.replace("LAST", ""), users.clone());
    let own = |policy: &Permissions, owner: Owner<'_>| policy.address_pools(owner).unwrap().own;
    assert_eq!(own(&some, Owner::User(&bob)), ["100.82.0.0/16", "100.81.0.0/16"]);
    let tags = texts(&["tag:db", "tag:web"]);
    assert_eq!(own(&some, Owner::of(Some(&bob), &tags)), ["100.83.0.0/24"]);
    let without = some.address_pools(Owner::User(&alice)).unwrap();
    assert_eq!((without.own.len(), without.others.len()), (0, 3));
    let last = r#"{"target": ["*"], "ipPool": ["100.84.0.0/16"]}"#;
    let all = permissions(&text.replace("LAST", last), users.clone());
    assert_eq!(own(&all, Owner::User(&alice)), ["100.84.0.0/16"]);
    assert_eq!(permissions(OWNERS, users).address_pools(Owner::User(&bob)), None);
}

#[test]
fn the_number_of_pools_is_limited() {
    let parse = |count: usize| {
        let pools = vec!["100.81.0.0/16"; count];
        let text = serde_json::json!({"nodeAttrs": [{"target": ["*"], "ipPool": pools}]});
        Document::parse(&text.to_string(), &PolicyUsers::default())
    };
    parse(256).unwrap();
    assert!(parse(257).unwrap_err().to_string().contains("at most 256"));
}

/// With one pass over all tags for each link, this takes 450 million lookups.
#[test]
fn a_chain_of_30000_tag_owners_does_not_stall_requests() {
    let links = (1..30_000).map(|link| format!(r#""tag:t{link}": ["tag:t{}"],"#, link - 1));
    let text = format!(r#"{{"tagOwners": {{"tag:t0": [], {}}}}}"#, String::from_iter(links));
    let permissions = permissions(&text, Vec::new());
    assert_eq!(permissions.owned_tags(Owner::Tags(&texts(&["tag:t0"]))).len(), 30_000);
    assert_eq!(permissions.owned_tags(Owner::Tags(&texts(&["tag:t29990"]))).len(), 10);
}

#[test]
fn a_backfill_groups_the_nodes_of_all_owners_with_the_same_pools() {
    let mut net = Tailnet::builder().user("alice").user("bob").user("carol").build();
    let ipv6_only = Settings { ipv4_prefix: String::new(), ..settings() };
    net.ok(UpdateSettings { settings: Some(ipv6_only) });
    for (device, name) in (1..).zip(["alice", "bob", "carol", "alice"]) {
        net.join(device, device, name).unwrap();
    }
    let text = r#"{"nodeAttrs": [{"target": ["alice@"], "ipPool": ["100.81.0.0/16"]}]}"#;
    let groups =
        permissions(text, vec![user(1, "alice", UserRole::Member)]).backfill_pools(&net.state);
    let found = groups.into_iter().map(|group| (group.pools.unwrap().own, group.node_ids));
    assert_eq!(
        Vec::from_iter(found),
        [(Vec::new(), vec![2, 3]), (texts(&["100.81.0.0/16"]), vec![1, 4])]
    );
}
