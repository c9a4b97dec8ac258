//! A year of steady churn on the injected clock: every table levels off, and retention works.
//!
//! The commands run on the real state under all invariants. The leader's jobs are the real ones.

mod churn;

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_cluster::{JOBS, JobInput};
use hydrascale_config::{AuditRetention, Config, Environment};
use hydrascale_invariants::{TableSize, table_sizes};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{RecordRunningTime, Tick};
use hydrascale_state::AUDIT_TRIM_ACTION;
use hydrascale_types::{ReplicaId, Timestamp};
use serde_json::json;

use self::churn::{Churn, Done};
use crate::series::write_results;

const DAYS: u32 = 365;
const DAY: Duration = Duration::from_hours(24);
/// Each run after a long pause adds an observed period to the tailnet's row. With this many, even a
/// year of few rounds reaches the limit of these periods before its last quarter.
const JOB_RUNS_PER_ROUND: u32 = 3;

/// Defaults of `preauth_keys.revoked_retention` and `preauth_keys.expired_retention`.
const REVOKED_RETENTION: Duration = DAY.saturating_mul(7);
const EXPIRED_RETENTION: Duration = DAY.saturating_mul(30);
/// Lower than the defaults of `audit`, so that both limits are reached in the first half year.
const AUDIT_AGE_MAX: Duration = DAY.saturating_mul(90);
const AUDIT_BYTES_MAX: u64 = 1 << 20;
const AUDIT_RECORDS_MIN: usize = 100;

/// Tables that the churn must fill. Without rows in each, the run is void.
const CHURNED: [&str; 18] = [
    "access_changes",
    "users",
    "nodes",
    "pre_auth_keys",
    "api_keys",
    "pending_logins",
    "map_streams",
    "policies",
    "ssh_checks",
    "ssh_approvals",
    "sign_ins",
    "refresh_tokens",
    "audit",
    "cli_logins",
    "oauth_tokens",
    "webhooks",
    "events",
    "node_marks",
];

type Sample = BTreeMap<&'static str, TableSize>;

/// Result of a year.
struct Year {
    commands: u64,
    samples: Vec<Sample>,
    failures: Vec<String>,
}

/// Runs a year with a round of churn after each `pause`, and at most one sample per day.
fn run(pause: Duration, has_retention: bool) -> Year {
    let mut tailnet = Churn::default();
    let mut samples = Vec::new();
    let config = config();
    let rounds = (DAY * DAYS).as_secs() / pause.as_secs();
    let rounds_per_sample = (DAY.as_secs() / pause.as_secs()).max(1);
    let result = tailnet.set_up().and_then(|()| {
        (1..=rounds).try_for_each(|round| {
            for _ in 0..JOB_RUNS_PER_ROUND {
                pass(&mut tailnet, pause / JOB_RUNS_PER_ROUND)?;
                if has_retention {
                    run_jobs(&mut tailnet, &config)?;
                    check_retention(&tailnet)?;
                }
            }
            tailnet.churn(round, pause)?;
            if round.is_multiple_of(rounds_per_sample) {
                tailnet.run.reload().map_err(|failure| failure.to_string())?;
                samples.push(table_sizes(tailnet.run.rows()));
            }
            Ok(())
        })
    });
    Year {
        commands: tailnet.commands,
        failures: result.map_or_else(|failure| vec![failure], |()| growth(&samples)),
        samples,
    }
}

/// Lets running time pass, with a tick at each deadline.
fn pass(tailnet: &mut Churn, time: Duration) -> Done<()> {
    let from_ms = tailnet.now.unix_ms();
    let end = tailnet.now.saturating_add(time);
    while let Some(at) = tailnet.state().next_deadline().filter(|at| *at <= end) {
        tailnet.now = tailnet.now.max(at);
        tailnet.apply(Op::Tick(Tick {}))?;
    }
    tailnet.now = end;
    tailnet
        .apply(RecordRunningTime { from_ms, elapsed_ms: end.unix_ms().abs_diff(from_ms) }.into())?;
    Ok(())
}

fn config() -> Config {
    let text = "server_url: http://hs.test\nprefixes: {v4: 100.64.0.0/10}\n\
                dns: {base_domain: tn.test, override_local_dns: false}";
    let mut config = Config::from_text(&Environment::default(), "/c.yaml".as_ref(), text)
        .expect("the configuration is valid");
    config.audit.retention = AuditRetention { age_max: AUDIT_AGE_MAX, bytes_max: AUDIT_BYTES_MAX };
    config
}

/// Runs each job of the leader, and checks that it has nothing left to do.
fn run_jobs(tailnet: &mut Churn, config: &Config) -> Done<()> {
    let leader = ReplicaId(1);
    let now = tailnet.now;
    let running_time = &tailnet.state().running_time();
    for job in JOBS {
        let due = |tailnet: &Churn| {
            (job.due)(&JobInput {
                state: tailnet.state(),
                config: Some(config),
                leader,
                now,
                running_time,
            })
        };
        for _ in 0..job.rounds_max {
            for op in due(tailnet) {
                tailnet.apply(op)?;
            }
        }
        if let Some(op) = due(tailnet).first() {
            return Err(format!("job {} still proposes {op:?} at {now}", job.name));
        }
    }
    Ok(())
}

/// Checks that nothing is older than its retention allows.
fn check_retention(tailnet: &Churn) -> Done<()> {
    let state = tailnet.state();
    let now = tailnet.now;
    let exceeds = |at: Option<Timestamp>, max| at.is_some_and(|at| now.saturating_since(at) > max);
    let old_key = state.pre_auth_keys().find(|key| {
        exceeds(key.revoked_at, REVOKED_RETENTION) || exceeds(key.expires_at, EXPIRED_RETENTION)
    });
    let entries = state.audit_log().after(0).filter_map(|record| record.entry.as_ref());
    let count = entries.filter(|entry| entry.action != AUDIT_TRIM_ACTION).count();
    let oldest = state.audit_log().after(0).next().filter(|_| count > AUDIT_RECORDS_MIN);
    let recorded_at = oldest.map(|record| Timestamp::from_unix_ms(record.at_ms));
    match old_key {
        Some(key) => Err(format!("pre-auth key {} still exists at {now}", key.id)),
        None if exceeds(recorded_at, AUDIT_AGE_MAX + DAY) => {
            Err(format!("an audit record of {recorded_at:?} still exists at {now}"))
        }
        None => Ok(()),
    }
}

/// Names the tables that are empty, or larger in the last quarter than in the third. Steady growth
/// would add a third; a tenth is allowed for numbers that get longer.
fn growth(samples: &[Sample]) -> Vec<String> {
    let (third, last) = samples[samples.len() / 2..].split_at(samples.len() / 4);
    let peak = |samples: &[Sample], table: &str| {
        let sizes = samples.iter().filter_map(|sample| sample.get(table));
        sizes.fold([0; 2], |[rows, bytes], size| [size.rows.max(rows), size.bytes.max(bytes)])
    };
    let empty = CHURNED.into_iter().filter(|table| peak(last, table) == [0; 2]);
    let mut failures: Vec<_> =
        empty.map(|table| format!("void run: table {table} is empty")).collect();
    // The names of deleted users stay until that table reaches its limit, which takes many years.
    let tables = samples.last().into_iter().flat_map(Sample::keys);
    for table in tables.filter(|table| **table != "reservations") {
        let (before, after) = (peak(third, table), peak(last, table));
        if before.into_iter().zip(after).any(|(before, after)| after > before + before / 10) {
            failures.push(format!(
                "table {table} grows: rows and bytes went from {before:?} to {after:?}"
            ));
        }
    }
    failures
}

impl Year {
    /// Returns the figures for `REPORT.md`.
    fn figures(&self) -> serde_json::Value {
        let total = |of: fn(&TableSize) -> usize| -> Vec<usize> {
            self.samples.iter().map(|sample| sample.values().map(of).sum()).collect()
        };
        let rows = |table| -> Vec<usize> {
            self.samples
                .iter()
                .map(|sample| sample.get(table).map_or(0, |size| size.rows))
                .collect()
        };
        json!({
            "days": DAYS,
            "commands": self.commands,
            "failures": self.failures,
            "series": {
                "rows": total(|size| size.rows),
                "bytes of rows": total(|size| size.bytes),
                "nodes": rows("nodes"),
                "pre-auth keys": rows("pre_auth_keys"),
                "API keys": rows("api_keys"),
                "policy versions": rows("policies"),
                "audit records": rows("audit"),
                "queued events": rows("events"),
            },
        })
    }
}

#[test]
#[ignore = "long; `make year` runs it"]
fn a_year_of_churn_levels_off() {
    let year = run(DAY / 6, true);
    write_results("year", &year.figures());
    println!("{} commands; at the end: {:?}", year.commands, year.samples.last());
    assert_eq!(year.failures, [""; 0]);
}

#[test]
fn a_year_with_churn_on_every_fifth_day_levels_off() {
    assert_eq!(run(DAY * 5, true).failures, [""; 0]);
}

#[test]
fn a_year_without_retention_does_not_level_off() {
    let failures = run(DAY * 15, false).failures.join("\n");
    for table in ["pre_auth_keys", "audit", "access_changes"] {
        assert!(failures.contains(&format!("table {table} grows")), "{failures}");
    }
}
