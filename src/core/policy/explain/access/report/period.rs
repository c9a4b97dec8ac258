//! Access in the past: at one time, or during a period.
//!
//! A period is evaluated at each instant at which an input has changed. `watch` finds the holders
//! whose rows can differ, so that most instants cost no evaluation, and few a complete one.

mod ledger;
mod narrow;
#[cfg(test)]
mod tests;
mod watch;

use hydrascale_proto::state::v1::HistoryTrack;
use hydrascale_state::{ReplayCause, State};
use hydrascale_types::{Meter, Timestamp};

use self::ledger::Ledger;
use self::watch::Watch;
use super::{AccessReport, ReportError, ReportQuery, ReportRow, access_report};
use crate::engine::Engine;

/// Maximum work of a report on a period: about ten seconds.
const STEPS_MAX: u64 = 400_000_000;

/// Access during a period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeriodReport {
    /// Start of the period, or of the history if that is later.
    pub since: Timestamp,
    /// Rows, sorted by kind, name and start.
    pub rows: Vec<PeriodRow>,
    /// Reasons why rows may be missing.
    pub warnings: Vec<String>,
}

/// Time for which a holder had the same access without a break.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeriodRow {
    /// The access at its start, without hosts, devices, and notes about devices.
    pub row: ReportRow,
    /// Version of the policy that has the row's line.
    pub policy_version: u64,
    /// ID and reason of the request for temporary access.
    pub request: Option<(u64, String)>,
    /// First instant with the access, within the period.
    pub start: Timestamp,
    /// Change at that instant; `None` if the access is older than the period.
    pub granted: Option<ReplayCause>,
    /// First instant without the access, and the change at that instant.
    pub end: Option<(Timestamp, ReplayCause)>,
}

/// Reports the access as it was at a past time.
///
/// # Errors
/// As [`access_report`], or the history does not reach back to that time.
pub fn past_report(
    state: &State,
    query: &ReportQuery,
    at: Timestamp,
) -> Result<AccessReport, ReportError> {
    history_start(state, at)?;
    let replay = state.replay(at, at)?;
    let past = replay.state();
    let engine = Engine::of(past);
    let mut report = access_report(&engine, past, &with_user_id(state, past, query), at)?;
    report.warnings.extend(omissions(state, [at, at], engine.document().needs_hostinfo()));
    Ok(report)
}

/// Reports all access between two times. Access that can only be requested is left out.
///
/// # Errors
/// A name in the query was unknown for the whole period, the period ends before the history starts,
/// or the report exceeds a cost limit.
pub fn period_report(
    state: &State,
    query: &ReportQuery,
    [wanted, until]: [Timestamp; 2],
) -> Result<PeriodReport, ReportError> {
    let since = history_start(state, until)?.max(wanted);
    let steps = Meter::new("period_steps", STEPS_MAX);
    let mut replay = state.replay(since, until)?;
    let mut ledger = Ledger::default();
    let mut watch = Watch::new(&replay, with_user_id(state, replay.state(), query), &steps);
    ledger.update(&replay, watch.evaluate(&replay, None)?, None, &[])?;
    let mut uses_postures = watch.uses_postures();
    while let Some(step) = replay.advance() {
        if !step.change.users.is_empty() {
            watch.query = with_user_id(state, replay.state(), query);
        }
        let holders = watch.follow(&replay, &step.change, &ledger)?;
        if holders.as_ref().is_none_or(|holders| !holders.is_empty()) {
            let rows = watch.evaluate(&replay, holders.as_ref())?;
            ledger.update(&replay, rows, holders.as_ref(), &step.causes)?;
        }
        uses_postures |= watch.uses_postures();
    }
    watch.finish()?;
    let late = (wanted < since).then(|| format!("the history starts at {since}"));
    let warnings =
        late.into_iter().chain(omissions(state, [since, until], uses_postures)).collect();
    Ok(PeriodReport { since, rows: ledger.finish(), warnings })
}

/// Returns the time from which no change is missing, apart from those that a restore has lost.
pub fn complete_since(state: &State) -> Option<Timestamp> {
    let history = state.access_history();
    let evicted =
        [HistoryTrack::Tagged, HistoryTrack::Personal].map(|track| history.evicted_until(track));
    evicted.into_iter().fold(history.since(), Ord::max)
}

fn history_start(state: &State, needed: Timestamp) -> Result<Timestamp, ReportError> {
    match state.access_history().since() {
        None => Err(ReportError::NoHistory),
        Some(start) if needed < start => Err(ReportError::BeforeHistory(start)),
        Some(start) => Ok(start),
    }
}

/// Lets today's name of a user select that user, whatever their name was in the past.
fn with_user_id(present: &State, past: &State, query: &ReportQuery) -> ReportQuery {
    let id = query.user.as_deref().and_then(|name| super::selection::find_user(present, name).ok());
    let pinned = id.filter(|id| past.user(*id).is_some()).map(|id| format!("id:{id}"));
    ReportQuery { user: pinned.or_else(|| query.user.clone()), ..query.clone() }
}

/// Describes the changes within a period that the history lacks.
fn omissions(state: &State, [since, until]: [Timestamp; 2], uses_postures: bool) -> Vec<String> {
    let history = state.access_history();
    let tracks = [
        (HistoryTrack::Tagged, "changes of tagged nodes and routers are missing"),
        (HistoryTrack::Personal, "changes of personal devices are missing"),
        (HistoryTrack::Ephemeral, "one row stands for all ephemeral nodes with the same tags"),
        (HistoryTrack::Posture, "changes of the posture of devices are missing"),
    ];
    let evicted = tracks.into_iter().filter_map(|(track, effect)| {
        let at = history.evicted_until(track).filter(|at| since < *at)?;
        let matters = uses_postures || track != HistoryTrack::Posture;
        matters.then(|| format!("before {at}, {effect}, because there were too many to keep"))
    });
    let gaps = history.gaps().filter(|[from, to]| *from < until && since < *to);
    let lost = gaps.map(|[from, to]| format!("a restore has lost the changes from {from} to {to}"));
    evicted.chain(lost).collect()
}
