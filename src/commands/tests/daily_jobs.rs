//! Daily jobs of an administrator, who never looks up an id (`src/cli/testdata/daily_jobs.txt`).

use hydrascale_api::testing::TestTailnet;
use hydrascale_state::testing::op;

use super::forms::Replica;
use super::{check_transcript, serve};

const POLICY: &str = r#"{"groups": {"group:prod": [], "group:leads": ["bob@"]},
    "tagOwners": {"tag:db": [], "tag:backup": [], "tag:router": []},
    "grants": [{"src": ["group:prod"], "dst": ["tag:db"], "ip": ["5432"]}]}"#;

#[test]
fn the_daily_jobs_are_reproduced() {
    let replica = Replica::start(async |socket| {
        let mut world = TestTailnet::new().await;
        world.propose(op::set_policy(POLICY)).await;
        world.node("alice", "laptop", &[]).await;
        world.node("bob", "phone", &[]).await;
        world.node("carol", "db-1", &["tag:db"]).await;
        world.node("dave", "office", &["tag:router"]).await;
        let routes = r#"{"Hostname": "office", "OS": "linux", "RoutableIPs": ["10.1.0.0/16", "10.2.0.0/16"]}"#;
        world.propose(op::report_hostinfo(4, routes)).await;
        serve(world, socket);
    });
    check_transcript("daily_jobs.txt", &replica);
}

#[test]
fn no_daily_job_fails_or_needs_an_id() {
    let text = include_str!("../../cli/testdata/daily_jobs.txt");
    assert!(text.lines().filter(|line| line.starts_with("# ")).count() >= 20);
    assert!(!text.contains("\n?$ "));
    let mut words =
        text.lines().filter(|line| line.starts_with("$ ")).flat_map(|line| line.split(' '));
    assert_eq!(words.find(|word| word.parse::<u64>().is_ok()), None);
}
