//! Plans, observations and removals for each basis of access.

use hydrascale_proto::state::v1::{self, caller::Credential};
use hydrascale_state::testing::{Tailnet, done_id, op};

use super::*;

const POLICY: &str = r#"{
"groups": {"group:prod": ["ann@"]},
"tagOwners": {"tag:db": ["group:prod"]},
"grants": [
{"src": ["group:prod", "group:ops@idp", "autogroup:admin", "dan@"], "dst": ["tag:db"], "ip": ["5432"]},
{"src": ["eve@"], "dst": ["tag:db"], "ip": ["*"]}]}"#;
/// ID of the reviewer, who has no access.
const REVIEWER: u64 = 6;

/// Each of ann, bob, cy, dan, eve and fay reaches `tag:db` for another reason.
fn start() -> Tailnet {
    let users = ["ann", "bob", "cy", "dan", "eve", "rita"].into_iter();
    let builder = users.fold(Tailnet::builder(), |builder, name| builder.user(name));
    let mut net = builder.nodes(1).with(op::set_tags(1, &["tag:db"])).build();
    net.ok(op::set_policy(POLICY));
    net.ok(op::requestable("group:prod"));
    net.ok(op::grant_access(2, "group:prod", 3_600_000));
    net.ok(op::set_role(3, UserRole::Admin));
    net.ok(fay(&["ops@idp"]));
    net
}

fn fay(groups: &[&str]) -> v1::SyncUser {
    v1::SyncUser {
        provider_id: "https://idp/fay".to_owned(),
        email: "fay@example.com".to_owned(),
        groups: groups.iter().map(ToString::to_string).collect(),
        ..Default::default()
    }
}

fn plan(net: &Tailnet, subject: &str) -> Result<(Vec<ReviewGrant>, Vec<ReviewItem>), ReportError> {
    Reviewed::of(&net.state, net.now).plan(&[subject.to_owned()])
}

fn lines(net: &Tailnet, subject: &str) -> Vec<String> {
    let (grants, items) = plan(net, subject).unwrap();
    let line = |item: &ReviewItem| {
        let ReviewGrant { source, access, .. } = &grants[item.grant as usize];
        format!("{} {:?} {source}: {}", item.user_id, item.basis(), access.join("; "))
    };
    items.iter().map(line).collect()
}

/// Starts a review of `tag:db`, decides all of its six items, and returns its ID.
fn decide_all(net: &mut Tailnet, decision: ReviewDecision) -> u64 {
    let (grants, items) = plan(net, "tag:db").unwrap();
    let id = done_id(&net.ok(v1::StartReview {
        subjects: vec!["tag:db".to_owned()],
        reviewer_ids: vec![REVIEWER],
        duration_ms: 1000,
        grants,
        items,
        ..Default::default()
    }));
    decide(net, id, (1..=6).collect(), decision);
    id
}

fn decide(net: &mut Tailnet, id: u64, numbers: Vec<u64>, decision: ReviewDecision) {
    let decide = v1::DecideReview { id, numbers, decision: decision.into(), ..Default::default() };
    net.ok(op::with_caller(Credential::UserId(REVIEWER), decide));
}

/// Stores what has changed, and returns the items that are gone and those that have returned.
fn observe(net: &mut Tailnet, id: u64) -> [Vec<u64>; 2] {
    let observed = Reviewed::of(&net.state, net.now).observe(net.state.reviews().get(id).unwrap());
    net.ok(observed.clone());
    [observed.gone, observed.returned]
}

#[test]
fn a_plan_has_each_persons_access_in_words_with_its_basis() {
    let mut net = start();
    assert_eq!(
        lines(&net, "tag:db"),
        [
            "3 Role autogroup:admin: connect to tag:db on 5432",
            "4 Rule dan@: connect to tag:db on 5432",
            "5 Rule eve@: connect to tag:db on all ports",
            "7 ProviderGroup group:ops@idp: connect to tag:db on 5432",
            "1 PolicyGroup group:prod: connect to tag:db on 5432",
            "2 Temporary group:prod: connect to tag:db on 5432",
        ]
    );
    assert_eq!(lines(&net, "role:admin"), [format!("3 Role role:admin: {}", ROLES[1].2)]);
    net.suspend(2, true);
    assert_eq!(
        lines(&net, "group:prod"),
        ["1 PolicyGroup group:prod: connect to tag:db on 5432; give nodes tag:db"]
    );
}

#[test]
fn a_subject_that_does_not_exist_is_refused() {
    for subject in ["tag:none", "group:none", "role:member", "ann@"] {
        assert!(plan(&start(), subject).is_err(), "{subject}");
    }
}

#[test]
fn new_are_the_people_and_the_access_that_the_last_finished_review_did_not_keep() {
    let mut net = start();
    let new_users = |net: &Tailnet| {
        let (_, items) = plan(net, "tag:db").unwrap();
        Vec::from_iter(items.iter().filter(|item| item.is_new).map(|item| item.user_id))
    };
    let id = decide_all(&mut net, ReviewDecision::Keep);
    decide(&mut net, id, vec![2], ReviewDecision::Remove);
    assert_eq!(new_users(&net), [0; 0]);
    net.ok(v1::FinishReview { id });
    net.ok(op::set_role(1, UserRole::Admin));
    net.set_policy(&POLICY.replace(r#"["*"]"#, r#"["22"]"#));
    assert_eq!(new_users(&net), [1, 4]);
    let added = plan(&net, "tag:db").unwrap().0.into_iter().flat_map(|grant| grant.added);
    assert_eq!(Vec::from_iter(added), ["connect to tag:db on 22"]);
}

#[test]
fn each_basis_has_its_removal_and_its_item_is_gone_afterwards() {
    let mut net = start();
    let id = decide_all(&mut net, ReviewDecision::Remove);
    net.ok(v1::FinishReview { id });
    let removals = |net: &Tailnet| {
        let reviewed = Reviewed::of(&net.state, net.now);
        reviewed.removals(net.state.reviews().get(id).unwrap()).into_values().flatten().collect()
    };
    let steps: Vec<_> = removals(&net);
    let [
        Removal::Role,
        Removal::Name(dan),
        Removal::Rule,
        Removal::ProviderGroup,
        Removal::Name(ann),
        Removal::Request(request),
    ] = steps[..]
    else {
        panic!("{steps:?}")
    };
    assert_eq!([dan, ann].map(|at| (at.line, at.column)), [(5, 60), (2, 27)]);

    let without_dan = POLICY.replace(r#", "dan@""#, "");
    let without_eve = without_dan.replace("eve@", "nobody@");
    let state = v1::AccessState::Ended.into();
    let matched = Some(v1::MatchedSelectors { policy_version: 4, ..Default::default() });
    let changes = [
        op::set_role(3, UserRole::Member),
        op::set_policy(&without_dan),
        op::set_policy(&without_eve),
        fay(&[]).into(),
        op::set_policy(&without_eve.replace(r#""ann@""#, "")),
        v1::DecideAccess { id: request, state, matched, duration_ms: None }.into(),
    ];
    for (number, change) in (1..).zip(changes) {
        net.ok(change);
        assert_eq!(observe(&mut net, id), [vec![number], vec![]]);
    }
    assert_eq!(removals(&net), []);
}

#[test]
fn access_that_comes_back_reopens_its_item() {
    let mut net = start();
    let id = decide_all(&mut net, ReviewDecision::Remove);
    net.suspend(4, true);
    assert_eq!(observe(&mut net, id), [vec![2], vec![]]);
    net.suspend(4, false);
    assert_eq!(observe(&mut net, id), [vec![], vec![2]]);
}

#[test]
fn access_is_not_gone_while_the_tag_has_no_node_or_the_policy_is_invalid() {
    for change in [op::delete_node(1), op::set_policy("{")] {
        let mut net = start();
        let id = decide_all(&mut net, ReviewDecision::Remove);
        net.ok(change);
        assert_eq!(observe(&mut net, id), [[0; 0]; 2]);
    }
}

#[test]
fn a_user_whose_session_at_the_provider_has_ended_keeps_their_item() {
    let mut net = start();
    let id = decide_all(&mut net, ReviewDecision::Remove);
    let before = lines(&net, "tag:db");
    net.edit_rows("users", |user: &mut v1::UserRow| {
        if user.id == 7 {
            user.set_denial(v1::RefreshDenial::Token);
            user.push_suspended_by(v1::SuspendedBy::Provider);
        }
    });
    assert!(net.state.user(UserId(7)).unwrap().is_signed_out());
    assert_eq!(observe(&mut net, id), [[0; 0]; 2]);
    assert_eq!(lines(&net, "tag:db"), before);
}
