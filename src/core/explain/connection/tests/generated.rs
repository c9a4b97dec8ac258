//! Explanations in generated tailnets. `HYDRASCALE_EXPLAIN_CASES` sets their number.

use std::collections::BTreeSet;

use hydrascale_netmap::testing::Netmaps;
use serde_json::json;

use super::oracle::Clients;
use crate::cases::{ADDRESSES, Case, End, NODES};
use crate::connection::{Answer, Stage, Step};

const CASES: u64 = 600;

/// Each kind of obstacle, as its stage and its remedy.
const KINDS: [&str; 29] = [
    "account restoreUser",
    "lock signNode",
    "netmap addRule",
    "node approveNode",
    "node enableIpv4",
    "node lowerShields",
    "node renewKey",
    "node useOneFamily",
    "posture meetPosture",
    "presence connectNode",
    "route addReverseRule",
    "route advertiseRoute",
    "route allowInternet",
    "route approveNode",
    "route approveRoute",
    "route lowerShields",
    "route renewKey",
    "route restoreUser",
    "route selectExitNode",
    "route tagNode",
    "rule addRule",
    "service advertiseService",
    "service approveHost",
    "service approveNode",
    "service lowerShields",
    "service renewKey",
    "service servePort",
    "service tagNode",
    "none",
];

#[test]
fn the_verdict_equals_what_clients_do_with_their_netmaps() {
    for seed in seeds() {
        let mut case = Case::generated(seed);
        let net = case.build();
        let clients = Clients::of(&case, &net);
        let nodes = (0..NODES.len()).map(End::Node);
        let others = nodes.chain(ADDRESSES.map(End::Address));
        for dst in others.chain([End::Service]) {
            case.dst = dst;
            if let Some(answer) = case.answer(&net) {
                check(seed, &case, &clients, &answer);
            }
        }
    }
}

#[test]
fn each_remedy_removes_its_obstacle_until_the_connection_works() {
    let mut reached = BTreeSet::new();
    for seed in seeds() {
        let all = Case::generated(seed).fixed();
        for (case, answer) in &all {
            let net: Netmaps = case.build();
            check(seed, case, &Clients::of(case, &net), answer);
            reached.insert(obstacle(answer).map_or_else(|| "none".to_owned(), kind));
        }
        for ((case, before), (_, after)) in all.iter().zip(all.iter().skip(1)) {
            let fixed = obstacle(before).unwrap();
            let remedy = |step: &Step| step.problem.clone().map(|problem| problem.remedy);
            let key = |step: &Step| (step.stage, step.nodes.clone(), remedy(step));
            // A route can be missing at both ends, where no node tells the two steps apart.
            let count = |answer: &Answer| {
                answer.steps.iter().filter(|step| key(step) == key(fixed)).count()
            };
            assert!(
                count(after) < count(before),
                "seed {seed}: {fixed:?} stays in {case:?}: {after:#?}"
            );
        }
    }
    let expected = BTreeSet::from(KINDS.map(str::to_owned));
    let differing = Vec::from_iter(expected.symmetric_difference(&reached));
    assert!(differing.is_empty(), "missing or new: {differing:?}");
}

fn seeds() -> std::ops::Range<u64> {
    let cases = std::env::var("HYDRASCALE_EXPLAIN_CASES");
    0..cases.map_or(CASES, |text| text.parse().unwrap())
}

/// Checks that the verdict is true, and that exactly a failing connection has an obstacle.
fn check(seed: u64, case: &Case, clients: &Clients, answer: &Answer) {
    let pair = &answer.pairs[0];
    let connects = pair.src.ip_addresses.iter().any(|src| {
        pair.dst.ip_addresses.iter().any(|dst| {
            let (src, dst) = (src.parse().unwrap(), dst.parse().unwrap());
            clients.connect(src, dst, case.protocol, case.port)
        })
    });
    let is_cited = !answer.rules.is_empty();
    let is_vague = obstacle(answer).is_some_and(|step| step.stage == Stage::Netmap);
    let has_via = case.grants.iter().any(|rule| rule.get("via").is_some());
    assert!(
        answer.allowed == connects
            && answer.obstacle.is_none() == connects
            && (is_cited || !connects)
            && (has_via || !is_vague),
        "seed {seed}: connects: {connects}\n{case:?}\n{}\n{:#?}",
        case.policy(),
        super::lines(answer)
    );
}

fn obstacle(answer: &Answer) -> Option<&Step> {
    answer.obstacle.map(|index| &answer.steps[index])
}

fn kind(step: &Step) -> String {
    let step = json!(step);
    let [stage, action] = [&step["stage"], &step["problem"]["remedy"]["action"]];
    format!("{stage} {action}").replace('"', "")
}
