use hydrascale_peer_proto::introduction::v1::Resolution;
use proptest::prelude::*;

use super::*;

const RECOVERY: Fork = Fork { state_at_ms: 10, created_at_ms: 20, is_drill: false };
const DRILL: Fork = Fork { is_drill: true, ..RECOVERY };

fn origin(changed_at_ms: i64, running_since_ms: i64) -> Introduction {
    Introduction {
        cluster_id: "origin".to_owned(),
        now_ms: 100_000,
        has_nodes: true,
        has_quorum: true,
        resolution: Some(Resolution::default()),
        changed_at_ms: Some(changed_at_ms),
        running_since_ms: Some(running_since_ms),
        ..Introduction::default()
    }
}

fn copy_of(parent: &Introduction, id: &str, fork: Fork, changed_at_ms: i64) -> Introduction {
    let mut copy = Introduction { cluster_id: id.to_owned(), ..origin(changed_at_ms, 21) };
    copy.origins = [vec![parent.cluster_id.clone()], parent.origins.clone()].concat();
    copy.forks = [vec![fork], parent.forks.clone()].concat();
    copy
}

fn yielding(one: &Introduction, other: &Introduction) -> String {
    let pairs = [(one, other), (other, one)].into_iter();
    let losers = pairs.filter(|(own, rival)| must_yield(own, rival, Trust::Reached).is_some());
    losers.map(|(own, _)| own.cluster_id.as_str()).collect()
}

#[test]
fn the_side_that_users_have_not_changed_yields() {
    for (case, origin, fork, copy_changed_at_ms, expected) in [
        ("the origin boots", origin(5, 30), RECOVERY, 25, "origin"),
        ("it boots beside a fresh copy", origin(5, 30), RECOVERY, 5, "origin"),
        ("the backup lacks a change", origin(15, 99_000), RECOVERY, 5, "origin"),
        ("such a restore was abandoned", origin(15, 30), RECOVERY, 5, "copy"),
        ("such a restore is in use", origin(15, 30), RECOVERY, 25, "origin"),
        ("it was cut off from users", origin(5, 0), RECOVERY, 25, "origin"),
        ("it kept running", origin(5, 0), RECOVERY, 5, "copy"),
        ("it has booted and served", origin(35, 30), RECOVERY, 5, "copy"),
        ("both have served", origin(35, 30), RECOVERY, 25, ""),
        ("an old backup beside a running origin", origin(15, 0), RECOVERY, 25, ""),
        ("a drill", origin(5, 30), DRILL, 5, "copy"),
        ("a drill that has served", origin(5, 30), DRILL, 25, ""),
    ] {
        let copy = copy_of(&origin, "copy", fork, copy_changed_at_ms);
        assert_eq!(yielding(&origin, &copy), expected, "{case}");
    }
}

#[test]
fn a_copy_of_a_copy_supersedes_the_first_origin_unless_a_step_was_a_drill() {
    let origin = origin(5, 90);
    let again = Fork { state_at_ms: 40, created_at_ms: 50, is_drill: false };
    for (first, expected) in [(RECOVERY, "origin"), (DRILL, "")] {
        let between = copy_of(&origin, "between", first, 25);
        assert_eq!(yielding(&origin, &copy_of(&between, "copy", again, 25)), expected);
    }
}

#[test]
fn of_two_copies_a_fresh_one_yields_but_not_to_a_drill() {
    let copy = |id, fork, changed_at_ms| copy_of(&origin(5, 0), id, fork, changed_at_ms);
    assert_eq!(yielding(&copy("a", RECOVERY, 5), &copy("b", RECOVERY, 5)), "b");
    assert_eq!(yielding(&copy("a", RECOVERY, 5), &copy("b", RECOVERY, 25)), "a");
    assert_eq!(yielding(&copy("a", RECOVERY, 25), &copy("b", RECOVERY, 25)), "");
    assert_eq!(yielding(&copy("a", RECOVERY, 5), &copy("b", DRILL, 25)), "");
}

#[test]
fn a_copy_without_a_quorum_delays_only_the_start_of_its_origin() {
    let mut copy = copy_of(&origin(5, 0), "copy", RECOVERY, 25);
    copy.has_quorum = false;
    assert_eq!(yielding(&origin(5, 99_000), &copy), "origin");
    assert_eq!(yielding(&origin(5, 30), &copy), "");
}

prop_compose! {
    fn any_fork()(state_at_ms in 1..6_i64, delay_ms in 0..3_i64, is_drill in any::<bool>()) -> Fork {
        Fork { state_at_ms, created_at_ms: state_at_ms + delay_ms, is_drill }
    }
}

prop_compose! {
    fn any_choice()(at_ms in 0..3_i64, survivor in "[abc]", rejected in "[abc]") -> Choice {
        Choice { at_ms, survivor, rejected: vec![rejected] }
    }
}

prop_compose! {
    fn any_cluster(id: &'static str, ancestors: Vec<&'static str>)(
        origins in prop::sample::subsequence(ancestors, 0..=2),
        forks in prop::collection::vec(any_fork(), 0..=2),
        changed_at_ms in prop::option::of(1..10_i64),
        running_since_ms in prop::option::of(1..10_i64),
        choice in prop::option::of(any_choice()),
        has_nodes in any::<bool>(),
        now_ms in 10..2 * STARTING_MS,
        voters in 1..3_u32,
    ) -> Introduction {
        Introduction {
            cluster_id: id.to_owned(),
            origins: origins.into_iter().map(str::to_owned).collect(),
            resolution: Some(Resolution { choice, ..Resolution::default() }),
            has_quorum: true,
            now_ms,
            forks,
            changed_at_ms,
            running_since_ms,
            has_nodes,
            voters,
            ..Introduction::default()
        }
    }
}

proptest! {
    #[test]
    fn two_clusters_never_both_yield(
        one in any_cluster("a", vec!["x", "y"]),
        other in any_cluster("b", vec!["a", "x", "y"]),
    ) {
        prop_assert!(loses(&one, &other).is_none() || loses(&other, &one).is_none());
    }

    #[test]
    fn only_an_operator_stops_a_cluster_that_was_changed_after_every_fork(
        one in any_cluster("a", vec!["x", "y"]),
        other in any_cluster("b", vec!["a", "x", "y"]),
    ) {
        for (own, rival) in [(&one, &other), (&other, &one)] {
            let used = Introduction { changed_at_ms: Some(9), ..own.clone() };
            prop_assert!(matches!(loses(&used, rival), None | Some(ConcessionReason::Chosen)));
        }
    }

    #[test]
    fn no_unchanged_copy_stops_a_serving_origin_with_newer_data(
        fork in any_fork(),
        newer_by_ms in 1..5_i64,
        running_since_ms in 0..10_i64,
    ) {
        let own = origin(fork.state_at_ms + newer_by_ms, running_since_ms);
        prop_assert_eq!(yielding(&own, &copy_of(&own, "copy", fork, 0)), "copy");
    }

    #[test]
    fn no_caller_stops_an_origin_that_is_serving(
        thief in any_cluster("b", vec!["a", "x", "y"]),
        changed_at_ms in 1..10_i64,
        since_ms in 0..10_i64,
    ) {
        let own = Introduction { cluster_id: "a".to_owned(), ..origin(changed_at_ms, since_ms) };
        for trust in [Trust::Unproven, Trust::Configured, Trust::Proven] {
            prop_assert_eq!(must_yield(&own, &thief, trust), None);
        }
    }
}
