//! Filters and values of `audit list` and `audit export`.

use hydrascale_proto::state::v1::{AuditEntry, RecordAudit};

use super::examples::{office, run};
use super::forms::Replica;
use super::{call, serve, start_replica};

#[test]
fn a_period_is_given_by_ages_or_times() {
    let replica = Replica::start(start_replica);
    call(&replica.environment, "hydrascale users create ann", "");
    for (period, is_listed) in
        [("--since 2025-01-01T00:00:00Z --until 1h", true), ("--until 2025-01-01T00:00:00Z", false)]
    {
        let (code, out, err) =
            call(&replica.environment, &format!("hydrascale audit list {period}"), "");
        assert_eq!((code, out.contains("user.create")), (0, is_listed), "{period}: {out}{err}");
    }
}

#[test]
fn only_the_unfiltered_table_omits_routine_records() {
    let replica = Replica::start(async |socket| {
        let world = office().await;
        let entry = AuditEntry {
            actor: "backup schedule".to_owned(),
            action: "routine.work".to_owned(),
            ..AuditEntry::default()
        };
        world.propose(RecordAudit { entries: vec![entry] }).await;
        serve(world, socket);
    });
    for line in ["list", "list --all", "list --action work", "list -o json", "export"] {
        let text = run(&replica, &format!("audit {line}")).unwrap();
        assert_eq!(text.contains("routine.work"), line != "list", "{line}: {text}");
    }
}

#[test]
fn an_export_takes_the_filters_of_the_list() {
    let replica = Replica::start(async |socket| serve(office().await, socket));
    for filter in ["--action user.create", "--object laptop", "--result refused", "--before 4"] {
        let listed = run(&replica, &format!("audit list {filter} -o json")).unwrap();
        let mut listed: Vec<serde_json::Value> = serde_json::from_str(&listed).unwrap();
        listed.reverse();
        let line = format!("hydrascale audit export {filter}");
        let (_, out, err) = call(&replica.environment, &line, "");
        let exported = out.lines().map(|record| record.parse::<serde_json::Value>().unwrap());
        assert_eq!(Vec::from_iter(exported), listed, "{filter}: {err}");
    }
    let (_, _, err) = call(&replica.environment, "hydrascale audit export --action user", "");
    assert!(err.contains("`audit verify`"), "{err}");
}

#[test]
fn changes_have_durations_sizes_and_names_instead_of_raw_numbers() {
    let replica = Replica::start(async |socket| serve(office().await, socket));
    run(&replica, "access groups set group:prod --max 8h").unwrap();
    run(&replica, "nodes move laptop --user bob").unwrap();
    run(&replica, "tailnets create acme --base-domain acme.test").unwrap();
    run(&replica, "tailnets set acme --quota stored_bytes=3145728").unwrap();
    let text = run(&replica, "audit list --wide").unwrap();
    for expected in ["longest access of group:prod: ", "-> 8h", "user: alice -> bob", "3 MiB"] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert!(!text.contains(" in ms"), "{text}");
    assert!(run(&replica, "tailnets show acme").unwrap().contains("3 MiB"));
}
