//! The attacker tier: the holder of limited rights tries everything, and must get no more than it was
//! given. See `attacker/DESIGN.md`.

#![expect(clippy::unwrap_used, reason = "a test, whose inputs are its own")]

mod accounts;
mod administrator;
mod archive;
mod arguments;
mod credentials;
mod decisions;
mod devices;
mod dice;
mod former_admin;
mod gifts;
mod given;
mod knowledge;
mod members;
mod names;
mod network;
mod oracle;
mod policy;
mod replica;
mod requests;
mod settings;
mod start;
mod undo;
mod world;

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_net::clock::block_on_paused;
use hydrascale_planted::{Bug, plant};
use hydrascale_runtime::blocking;

use self::accounts::Accounts;
use self::dice::Dice;
use self::former_admin::FormerAdmin;
use self::world::World;
use crate::cluster::entropy;
use crate::series::{Report, Series, Tier};

/// Number of steps before the administrator revokes the attacker's access.
const STEPS: u64 = 160;
/// Number of steps after that.
const LATE_STEPS: u64 = 20;
/// Last step of the second part, in which the attacker has two accounts.
const ACCOUNTS_END: u64 = STEPS + LATE_STEPS + 40;
/// Step of the third part at which the attacker's rights as an admin end.
const ADMIN_END: u64 = ACCOUNTS_END + 16;
const LAST_STEP: u64 = ADMIN_END + 4;
/// Futures of builds without optimisation are large.
const STACK_BYTES: usize = 64 << 20;

/// Figures without which a series of seeds proves nothing.
pub(crate) const REQUIRED_COUNTS: [&str; 18] = [
    "access approved by the attacker",
    "access of the attacker",
    "changes of own nodes",
    "credentials gained",
    "decisions of the administrator",
    "dry runs",
    "access reports",
    "explanations for members",
    "nodes deleted as stolen",
    "nodes restored by the attacker",
    "undos by the attacker",
    "nodes gained",
    "refusals",
    "rights given to others",
    "rules that matched the attacker",
    "services hosted",
    "ends by off-boarding",
    "ends by revocation",
];

/// Runs the simulation of a seed.
pub(crate) fn run(seed: u64, planted: Option<Bug>) -> Report {
    simulate(seed, planted, &BTreeSet::new()).report
}

/// Leaves out each step of a failed seed that the violation does not need; returns the other steps.
pub(crate) fn shrink(failed: &Report, planted: Option<Bug>) -> String {
    let mut omitted = BTreeSet::new();
    let mut shortest = simulate(failed.seed, planted, &omitted);
    let numbers: Vec<u64> = shortest.trace.iter().map(|(number, _)| *number).collect();
    // A step without an effect may get one when another step is left out.
    omitted.extend((1..=LAST_STEP).filter(|step| !numbers.contains(step)));
    for number in numbers.into_iter().rev().filter(|number| *number > 0) {
        omitted.insert(number);
        let shorter = simulate(failed.seed, planted, &omitted);
        if shorter.report.invariant() == failed.invariant() {
            shortest = shorter;
        } else {
            omitted.remove(&number);
        }
    }
    let steps: String =
        shortest.trace.iter().map(|(at, text)| format!("{at:4} {text}\n")).collect();
    format!("{steps}{}", shortest.report)
}

/// Result of a seed, with the steps that had an effect.
struct Run {
    report: Report,
    trace: Vec<(u64, String)>,
}

fn simulate(seed: u64, planted: Option<Bug>, omitted: &BTreeSet<u64>) -> Run {
    on_own_thread(seed, planted, || play(seed, omitted))
}

/// Runs a seed on a new thread, which has drawn no random numbers from the system yet.
fn on_own_thread<F: Future<Output: Send>>(
    seed: u64,
    planted: Option<Bug>,
    play: impl FnOnce() -> F + Send,
) -> F::Output {
    let simulation = || {
        entropy::fix(seed);
        plant(planted);
        blocking::simulate(|| Duration::ZERO);
        block_on_paused(Box::pin(play()))
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().name(format!("seed {seed}"));
        let running = thread.stack_size(STACK_BYTES).spawn_scoped(scope, simulation);
        running.unwrap().join().expect("a seed does not panic")
    })
}

async fn play(seed: u64, omitted: &BTreeSet<u64>) -> Run {
    let mut world = Box::pin(World::start(seed)).await;
    let mut violations = Vec::new();
    for number in (1..=STEPS + LATE_STEPS).filter(|step| !omitted.contains(step)) {
        if let Err(violation) = Box::pin(world.step(number)).await {
            let start = &world.trace[0].1;
            let last = &world.trace[world.trace.len() - 1].1;
            violations.push(format!("{violation}\n    {start}\n    step {number}: {last}"));
            break;
        }
    }
    if violations.is_empty() {
        violations
            .extend(Box::pin(play_with_accounts(seed, omitted, &mut world.trace)).await.err());
    }
    if violations.is_empty() {
        let part = play_as_admin(seed, FEATURE_LEVELS.max, omitted, &mut world.trace);
        violations.extend(Box::pin(part).await.err());
    }
    let digest = blake3::hash(format!("{:?}", world.trace).as_bytes());
    let report = Report {
        seed,
        counts: world.oracle.counts,
        trace: u64::from_le_bytes(*digest.as_bytes().first_chunk().unwrap()),
        violations,
        ..Report::default()
    };
    let trace = world.trace;
    Run { report, trace }
}

async fn play_with_accounts(
    seed: u64,
    omitted: &BTreeSet<u64>,
    trace: &mut Vec<(u64, String)>,
) -> Result<(), String> {
    let mut accounts = Box::pin(Accounts::start(&Dice::new(seed, 0))).await;
    let start = format!("given: two accounts with the role {}", accounts.role);
    for number in (STEPS + LATE_STEPS + 1..=ACCOUNTS_END).filter(|step| !omitted.contains(step)) {
        let dice = Dice::new(seed, number);
        let (text, verdict) = Box::pin(accounts.step(&dice, number == ACCOUNTS_END)).await;
        trace.push((number, text.clone()));
        verdict
            .map_err(|violation| format!("{violation}\n    {start}\n    step {number}: {text}"))?;
    }
    Ok(())
}

async fn play_as_admin(
    seed: u64,
    level: u32,
    omitted: &BTreeSet<u64>,
    trace: &mut Vec<(u64, String)>,
) -> Result<(), String> {
    let mut admin = Box::pin(FormerAdmin::start(level)).await;
    for number in (ACCOUNTS_END + 1..=LAST_STEP).filter(|step| !omitted.contains(step)) {
        let (text, verdict) =
            Box::pin(admin.step(&Dice::new(seed, number), number == ADMIN_END)).await;
        trace.push((number, text.clone()));
        verdict.map_err(|violation| format!("{violation}\n    step {number}: {text}"))?;
    }
    Ok(())
}

#[test]
fn a_former_admin_keeps_her_access_under_the_rules_of_the_previous_level() {
    let violation = (1..20).find_map(|seed| {
        let (omitted, mut trace) = (BTreeSet::new(), Vec::new());
        on_own_thread(seed, None, || play_as_admin(seed, FEATURE_LEVELS.min, &omitted, &mut trace))
            .err()
    });
    assert!(violation.unwrap().starts_with("former admin: "));
}

#[test]
fn a_seed_determines_the_steps_of_the_attacker() {
    assert_eq!(run(1, None), run(1, None));
}

#[test]
fn the_attacker_gets_no_more_than_it_was_given() {
    let series = Series::new(Tier::Attacker, 1..25).run();
    series.extend_until_covered(60).judge();
}
