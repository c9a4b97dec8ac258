//! Tests that an engine that followed changes gives the same results as a new one.

mod large;
mod policies;
mod reused_table;
mod tailnet;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;

use self::policies::POLICIES;
use self::tailnet::{ROUTES, step};
pub(crate) use self::tailnet::{RandomTailnet, Step};
use hydrascale_state::{Change, Node, State};
use hydrascale_types::{Meter, NodeId};

use crate::login::policy_key;
use crate::{Difference, Engine, PeerChange};

/// Number of changes in one run.
const CHANGES: usize = 1_000;

/// Returns all results of an engine for the nodes of a state.
fn answers(engine: &Engine, state: &State) -> BTreeMap<String, String> {
    let mut answers = BTreeMap::new();
    let ids: Vec<NodeId> = state.nodes().map(|node| node.id).collect();
    let all: Vec<ipnet::IpNet> = ROUTES.iter().map(|route| route.parse().unwrap()).collect();
    let nodes_with_routes: Vec<NodeId> = engine.nodes_with_routes().collect();
    let classes = engine.class_count();
    answers.insert("all".to_owned(), format!("{nodes_with_routes:?} {classes}"));
    for id in &ids {
        let own = (
            serde_json::to_string(&filter(engine, *id)).unwrap(),
            serde_json::to_string(&engine.ssh_policy(*id)).unwrap(),
            engine.attributes(*id),
            engine.peer_attributes(*id),
            engine.hides_ipv4(*id),
            engine.approved_routes(*id, &all),
            engine.peers(*id).collect::<Vec<_>>(),
        );
        answers.insert(format!("{id:?}"), format!("{own:?}"));
        for peer in &ids {
            let primary = routes_of(state, *peer);
            let pair = (
                engine.sees(*id, *peer),
                engine.routes(*id, *peer, &primary),
                engine.decide_login(*id, *peer, "root"),
                engine.decide_login(*id, *peer, "deploy"),
            );
            answers.insert(format!("{id:?} {peer:?}"), format!("{pair:?}"));
        }
    }
    answers
}

fn filter(engine: &Engine, id: NodeId) -> Vec<hydrascale_types::tailcfg::FilterRule> {
    engine.admit_ingresses(id, engine.filter(id))
}

/// Returns the subnet routes of a node.
fn routes_of(state: &State, id: NodeId) -> Vec<ipnet::IpNet> {
    state.carried_subnets(state.node(id).unwrap())
}

/// Checks that nodes of one class get the same peers, and nodes of one route class the same routes.
fn check_classes(engine: &Engine, state: &State) {
    let mut peers_by_class: BTreeMap<u64, Vec<NodeId>> = BTreeMap::new();
    let mut routes_by_class: BTreeMap<u64, Vec<BTreeSet<ipnet::IpNet>>> = BTreeMap::new();
    for node in state.nodes() {
        let peers = state.nodes().map(|peer| peer.id);
        let routes: Vec<BTreeSet<ipnet::IpNet>> =
            peers.map(|peer| engine.routes(node.id, peer, &routes_of(state, peer))).collect();
        let of_class =
            routes_by_class.entry(engine.route_class(node.id)).or_insert_with(|| routes.clone());
        assert_eq!(*of_class, routes, "routes of {:?}", node.id);
        let peers: Vec<NodeId> = engine.class_peers(node.id).collect();
        let of_class = peers_by_class.entry(engine.class(node.id)).or_insert_with(|| peers.clone());
        assert_eq!(*of_class, peers, "class of {:?}", node.id);
    }
}

/// Checks that nodes with equal SSH policy keys have equal SSH policies.
fn check_logins(engine: &Engine, state: &State) {
    let mut known = BTreeMap::new();
    let has_rules = |node: &&Arc<Node>| node.is_authorized() && !engine.is_ingress(node.id);
    for node in state.nodes().filter(has_rules) {
        let index = engine.table.index(node.id).unwrap();
        let rules = &engine.plan.login_rules;
        if let Some(policy_key) = policy_key(rules, &engine.terms, &engine.table, index) {
            let logins = engine.ssh_policy(node.id);
            let of_alike = known.entry(policy_key).or_insert_with(|| logins.clone());
            assert_eq!(*of_alike, logins, "logins of {:?}", node.id);
        }
    }
}

/// Checks that nodes that are not reported as different have equal results, and that visibility
/// changes are complete.
fn check_difference(before: &Engine, after: &Engine, state: &State) {
    check_audience(before, after, state);
    check_cohorts(before, after, state);
    let difference = Difference::of(before, after);
    for node in state.nodes() {
        let id = node.id;
        let filter = filter(before, id) == filter(after, id);
        assert!(filter || difference.may_change_filter(after, id), "filter of {id:?}");
        let logins = before.ssh_policy(id) == after.ssh_policy(id);
        assert!(logins || difference.may_change_ssh_policy(after, id), "logins of {id:?}");
        let attributes = before.attributes(id) == after.attributes(id);
        assert!(attributes || difference.may_change_attributes(after, id), "attributes of {id:?}");
        let is_changed = before.peer_attributes(id) != after.peer_attributes(id)
            || before.hides_ipv4(id) != after.hides_ipv4(id);
        assert_eq!(is_changed, difference.changed_for_peers().contains(&id));
        if !difference.may_change_routes(after, id) {
            for peer in state.nodes().map(|peer| peer.id) {
                let routes = |engine: &Engine| engine.routes(id, peer, &routes_of(state, peer));
                if before.sees(id, peer) && after.sees(id, peer) {
                    assert_eq!(routes(before), routes(after), "routes of {peer:?} for {id:?}");
                }
            }
        }
        let old: BTreeSet<NodeId> = before.class_peers(id).collect();
        let new: BTreeSet<NodeId> = after.class_peers(id).collect();
        let change = PeerChange::of(before, after, id);
        assert!(change.added.iter().eq(new.difference(&old)));
        assert!(change.removed.iter().eq(old.difference(&new)));
    }
}

/// Checks that all results are equal for a node outside the audience, and that the viewers of a node are
/// complete.
fn check_audience(before: &Engine, after: &Engine, state: &State) {
    let difference = Difference::of(before, after);
    let audience = difference.audience(before, after);
    let results = |engine: &Engine, id| {
        let peers = engine.peers(id).map(|peer| {
            let primary = state.node(peer).map(|node| state.carried_subnets(node));
            let routes = engine.routes(id, peer, &primary.unwrap_or_default());
            let marks = (engine.peer_attributes(peer), engine.hides_ipv4(peer));
            (peer, routes, marks)
        });
        let own = (engine.ssh_policy(id), engine.attributes(id));
        (Vec::from_iter(peers), filter(engine, id), own)
    };
    for id in state.nodes().map(|node| node.id) {
        if audience.as_ref().is_some_and(|audience| !audience.contains(&id)) {
            assert_eq!(results(before, id), results(after, id), "results of {id:?}");
        }
        for peer in after.peers(id) {
            let viewers = after.viewers(&[peer].into());
            assert!(viewers.contains(&id), "{id:?} sees {peer:?}");
        }
    }
}

/// Checks that each result changes for all nodes of a cohort or for none.
fn check_cohorts(before: &Engine, after: &Engine, state: &State) {
    let ids = Vec::from_iter(state.nodes().map(|node| node.id));
    let meter = Meter::new("steps", u64::MAX);
    let Some(cohorts) = Difference::of(before, after).cohorts([before, after], &ids, &meter) else {
        return;
    };
    assert_eq!(cohorts.concat().len(), ids.len());
    let routes = |engine: &Engine, id| {
        let routers = after.nodes_with_routes().filter(|router| engine.sees(id, *router));
        Vec::from_iter(routers.map(|router| engine.routes(id, router, &routes_of(state, router))))
    };
    let changes = |id: NodeId| {
        [
            before.class_peers(id).ne(after.class_peers(id)),
            routes(before, id) != routes(after, id),
            filter(before, id) != filter(after, id),
            before.ssh_policy(id) != after.ssh_policy(id),
            before.is_ssh_destination(id) != after.is_ssh_destination(id),
            before.attributes(id) != after.attributes(id),
        ]
    };
    for cohort in cohorts.iter().filter(|cohort| cohort.len() > 1) {
        let kinds = BTreeSet::from_iter(cohort.iter().copied().map(changes));
        assert_eq!(kinds.len(), 1, "cohort {cohort:?} has the changes {kinds:?}");
    }
}

/// Applies the steps; changes up to a step marked as last are followed as one.
fn run(steps: &[(Step, bool)]) {
    let mut tailnet = RandomTailnet::new();
    let mut engine = Arc::new(Engine::of(tailnet.state()));
    let mut gathered = Change::default();
    for (number, (step, is_last)) in steps.iter().enumerate() {
        gathered.merge(tailnet.apply_step(step));
        if !is_last {
            continue;
        }
        let change = std::mem::take(&mut gathered);
        let before = Arc::clone(&engine);
        engine = engine.follow(tailnet.state(), &change);
        let anew = answers(&Engine::of(tailnet.state()), tailnet.state());
        assert_eq!(answers(&engine, tailnet.state()), anew, "step {number}: {step:?}");
        check_classes(&engine, tailnet.state());
        check_logins(&engine, tailnet.state());
        check_difference(&before, &engine, tailnet.state());
        if Arc::ptr_eq(&before, &engine) {
            assert_eq!(answers(&before, tailnet.state()), anew);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 3,
        failure_persistence: None,
        // In milliseconds. The test must report its case before the time limit of the runner.
        max_shrink_time: 60_000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn an_engine_that_follows_changes_equals_a_new_one(
        steps in prop::collection::vec((step(), prop::bool::weighted(0.8)), CHANGES)
    ) {
        run(&steps);
    }
}

#[test]
fn adding_and_removing_a_node_restores_the_results() {
    let mut tailnet = RandomTailnet::new();
    for number in 0..5 {
        tailnet.apply_step(&Step::AddUser);
        let owner = number;
        let tags = 4;
        let routes = 0;
        tailnet.apply_step(&Step::AddNode { owner, tags, routes });
        let tags = u8::try_from(number).unwrap();
        let routes = 0b1_0011;
        tailnet.apply_step(&Step::AddNode { owner, tags, routes });
    }
    for policy in 0..POLICIES.len() {
        tailnet.apply_step(&Step::SetPolicy(policy));
        let before = Arc::new(Engine::of(tailnet.state()));
        let mut engine = before.clone();
        let known = answers(&before, tailnet.state());
        let owner = 2;
        for tags in [1, 2, 3, 4] {
            let routes = 0b11_0001;
            let added = tailnet.apply_step(&Step::AddNode { owner, tags, routes });
            engine = engine.follow(tailnet.state(), &added);
            let last = tailnet.state().node_count() - 1;
            let removed = tailnet.apply_step(&Step::RemoveNode(last));
            assert!(!removed.is_empty());
            engine = engine.follow(tailnet.state(), &removed);
            assert_eq!(answers(&engine, tailnet.state()), known);
        }
    }
}

#[test]
fn adding_and_removing_a_rule_restores_the_results() {
    let mut tailnet = RandomTailnet::new();
    for number in 0..6 {
        tailnet.apply_step(&Step::AddUser);
        let owner = number;
        let tags = 4 + u8::try_from(number % 2).unwrap();
        let routes = 0;
        tailnet.apply_step(&Step::AddNode { owner, tags, routes });
    }
    for policy in 0..POLICIES.len() {
        for other in 0..POLICIES.len() {
            tailnet.apply_step(&Step::SetPolicy(policy));
            let before = Arc::new(Engine::of(tailnet.state()));
            let known = answers(&before, tailnet.state());
            let there = tailnet.apply_step(&Step::SetPolicy(other));
            let between = before.follow(tailnet.state(), &there);
            check_difference(&before, &between, tailnet.state());
            let back = tailnet.apply_step(&Step::SetPolicy(policy));
            let after = between.follow(tailnet.state(), &back);
            assert_eq!(answers(&after, tailnet.state()), known);
        }
    }
}

#[test]
fn a_change_without_effect_on_the_policy_keeps_the_engine() {
    let mut tailnet = RandomTailnet::new();
    tailnet.apply_step(&Step::AddUser);
    let added = Step::AddNode { owner: 0, tags: 4, routes: 0 };
    tailnet.apply_step(&added);
    let engine = Arc::new(Engine::of(tailnet.state()));
    for step in [Step::Report(0), Step::Open(0)] {
        let change = tailnet.apply_step(&step);
        assert!(!change.is_empty(), "{step:?}");
        assert!(Arc::ptr_eq(&engine, &engine.follow(tailnet.state(), &change)));
    }
}

/// Returns a tailnet of three users with two nodes each and one tagged node (ids 1 to 7).
fn small() -> RandomTailnet {
    let mut tailnet = RandomTailnet::new();
    for _ in 0..3 {
        tailnet.apply_step(&Step::AddUser);
    }
    for number in 0..7 {
        tailnet.apply_step(&Step::AddNode {
            owner: number / 2,
            tags: if number < 6 { 4 } else { 1 },
            routes: 0,
        });
    }
    tailnet
}

/// Follows some changes and compares the results with the results of a new engine.
fn follow(tailnet: &mut RandomTailnet, engine: &mut Arc<Engine>, steps: &[Step]) {
    let mut change = Change::default();
    for step in steps {
        change.merge(tailnet.apply_step(step));
    }
    let before = std::mem::replace(engine, engine.follow(tailnet.state(), &change));
    let anew = Engine::of(tailnet.state());
    assert_eq!(answers(engine, tailnet.state()), answers(&anew, tailnet.state()), "{steps:?}");
    check_difference(&before, engine, tailnet.state());
}

fn set(text: &str) -> Step {
    Step::SetText(text.to_owned())
}

#[test]
fn nodes_that_are_approved_or_restored_return_to_their_indexes() {
    let node = |owner| Step::AddNode { owner, tags: 4, routes: 1 };
    for policy in 0..POLICIES.len() {
        let steps = [
            Step::AddUser,
            Step::SetGroup(0, 0),
            Step::SetPolicy(policy),
            node(0),
            Step::RequireApproval(true),
            node(1),
            node(0),
            Step::RequireApproval(false),
            node(0),
            Step::Retag(3, 3),
            Step::ApproveDevice,
            Step::Approve(0, 1),
            Step::Suspend(0, true),
            Step::ApproveDevice,
            Step::SetGroup(0, 1),
            Step::Suspend(0, false),
            Step::Suspend(1, true),
            Step::RemoveNode(1),
        ];
        run(&steps.map(|step| (step, true)));
    }
}

#[test]
fn a_removed_node_is_in_no_class() {
    let mut tailnet = small();
    tailnet.apply_step(&set(r#"{"acls":[]}"#));
    let mut engine = Arc::new(Engine::of(tailnet.state()));
    let all: Vec<Step> = (0..7).map(|_| Step::RemoveNode(0)).collect();
    let steps = [all, vec![Step::AddUser]].concat();
    follow(&mut tailnet, &mut engine, &steps);
    assert_eq!(engine.class_count(), 0);
}

#[test]
fn a_rule_with_equal_sources_changes_the_position_of_a_self_rule() {
    let mut tailnet = small();
    let owner = tailnet.state().users().next().unwrap().name.clone();
    let policy = |first: &str| {
        let text = format!(
            r#"{{"tagOwners":{{"tag:x":[],"tag:y":[]}},"acls":[{first}
                {{"action":"accept","src":["autogroup:tagged"],"dst":["{owner}@:1"]}},
                {{"action":"accept","src":["{owner}@"],"dst":["autogroup:self:2"]}}]}}"#
        );
        set(&text)
    };
    let other = format!(r#"{{"action":"accept","src":["{owner}@"],"dst":["tag:x:3"]}},"#);
    tailnet.apply_step(&policy(""));
    let mut engine = Arc::new(Engine::of(tailnet.state()));
    for text in [other.as_str(), "", &other] {
        follow(&mut tailnet, &mut engine, &[policy(text)]);
    }
}

#[test]
fn an_address_list_that_becomes_a_whole_node_is_merged_with_that_node() {
    let mut tailnet = small();
    tailnet.apply_step(&set(r#"{"tagOwners":{"tag:x":[],"tag:y":[]},"acls":[
            {"action":"accept","src":["tag:x"],"dst":["*:1"]},
            {"action":"accept","src":["*"],"dst":["*:2"]},
            {"action":"accept","src":["100.64.0.7"],"dst":["*:3"]}]}"#));
    let mut engine = Arc::new(Engine::of(tailnet.state()));
    for (families, routes) in [(2, 1), (0, 3), (2, 3), (1, 1)] {
        // New routes require that all terms are resolved again.
        let steps =
            [Step::Readdress(families), Step::Advertise(0, routes), Step::Approve(0, routes)];
        follow(&mut tailnet, &mut engine, &steps);
    }
}

#[test]
fn a_change_of_a_user_affects_only_their_nodes() {
    let mut tailnet = small();
    let name = tailnet.state().users().next().unwrap().name.clone();
    tailnet.apply_step(&set(&format!(
        r#"{{"groups":{{"group:a":["{name}@"]}},"tagOwners":{{"tag:x":[],"tag:y":[]}},
            "acls":[{{"action":"accept","src":["group:a"],"dst":["tag:x:1"]}},
                    {{"action":"accept","src":["autogroup:admin"],"dst":["autogroup:self:2"]}},
                    {{"action":"accept","src":["autogroup:member"],"dst":["autogroup:member:3"]}}],
            "ssh":[{{"action":"accept","src":["autogroup:member"],"dst":["autogroup:self"],"users":["root"]}}]}}"#
    )));
    let mut engine = Arc::new(Engine::of(tailnet.state()));
    let concerned = |before: &Engine, after: &Engine| {
        let difference = Difference::of(before, after);
        let ids = (1..=7).map(NodeId);
        let concerned = ids.filter(|id| {
            difference.may_change_filter(after, *id)
                || difference.may_change_ssh_policy(after, *id)
                || difference.may_change_attributes(after, *id)
        });
        concerned.map(|id| id.0).collect::<Vec<_>>()
    };
    // The first administrator takes that role from all other users.
    follow(&mut tailnet, &mut engine, &[Step::SetRole(2, 1)]);
    // Names depend on the number of the step; from here on they are free.
    while tailnet.step_count % 6 != 3 {
        tailnet.apply_step(&Step::Report(0));
    }
    let cases = [
        (Step::AddUser, vec![]),
        (Step::RenameUser(1), vec![]),
        (Step::RenameUser(0), vec![1, 2, 7]),
        (Step::SetRole(1, 2), vec![3, 4]),
        (Step::SetRole(1, 0), vec![3, 4]),
    ];
    for (step, wanted) in cases {
        let before = Arc::clone(&engine);
        follow(&mut tailnet, &mut engine, std::slice::from_ref(&step));
        assert_eq!(concerned(&before, &engine), wanted, "{step:?}");
        assert!(Arc::ptr_eq(&before.plan, &engine.plan));
    }
}

#[test]
fn an_ssh_rule_or_an_attribute_for_one_tag_concerns_only_its_nodes() {
    for section in [
        r#""ssh":[{"action":"accept","src":["autogroup:member"],"dst":["tag:x"],"users":["root"]}]"#,
        r#""nodeAttrs":[{"target":["tag:x"],"attr":["magicdns-aaaa"]}]"#,
    ] {
        let mut tailnet = small();
        tailnet.apply_step(&set(r#"{"tagOwners":{"tag:x":[]},"acls":[]}"#));
        let before = Arc::new(Engine::of(tailnet.state()));
        let text = format!(r#"{{"tagOwners":{{"tag:x":[]}},"acls":[],{section}}}"#);
        let mut after = Arc::clone(&before);
        follow(&mut tailnet, &mut after, &[set(&text)]);
        let difference = Difference::of(&before, &after);
        let concerned = (1..=7).map(NodeId).filter(|id| {
            difference.may_change_ssh_policy(&after, *id)
                || difference.may_change_attributes(&after, *id)
        });
        assert_eq!(Vec::from_iter(concerned), [NodeId(7)], "{section}");
        assert!(difference.audience(&before, &after).is_some());
    }
}

#[test]
fn an_ingress_is_in_the_audience_of_a_funnel_node_that_loses_its_ipv4_address() {
    let mut tailnet = small();
    tailnet.apply_step(&set(r#"{"tagOwners":{"tag:x":[]},"acls":[],"nodeAttrs":[
            {"target":["tag:x"],"attr":["funnel-ingress"]},
            {"target":["autogroup:member"],"attr":["funnel"]},
            {"target":["autogroup:admin"],"attr":["disable-ipv4"]}]}"#));
    tailnet.apply_step(&Step::Reinstall(2, true));
    tailnet.apply_step(&Step::SetRole(2, 1));
    let (ingress, node) = (NodeId(7), NodeId(3));
    let before = Arc::new(Engine::of(tailnet.state()));
    assert!(before.sees(ingress, node) && !before.hides_ipv4(node));

    let change = tailnet.apply_step(&Step::SetRole(1, 1));
    let after = before.follow(tailnet.state(), &change);
    assert!(after.hides_ipv4(node));
    let difference = Difference::of(&before, &after);
    assert!(difference.audience(&before, &after).unwrap().contains(&ingress));
}
