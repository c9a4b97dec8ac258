//! The access report: the people and tagged nodes to which the compiled rules give access.
//!
//! `selection` resolves the names of a query, `holders` finds the people and nodes in the sources of
//! each selected permit, and `rows` describes their access. A report is complete or is refused.

mod holders;
mod period;
mod review;
mod rows;
mod selection;
mod types;
mod usage;

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_state::State;
use hydrascale_types::{Meter, Timestamp};

use self::holders::Holders;
pub(super) use self::holders::includes_everyone;
pub use self::period::{PeriodReport, PeriodRow, complete_since, past_report, period_report};
pub use self::review::{Removal, Reviewed};
use self::rows::{Rows, SelectedPermit};
use self::selection::Selection;
pub use self::types::{
    AccessReport, HolderKind, ReportError, ReportQuery, ReportRow, Tenure, Usage,
};
pub use self::usage::{Agent, AgentView, Initiator, Observations, Place, SeenUse};
use super::hosts::{HostResolver, active_nodes};
use super::permits::{LOOKUP_STEPS, Permit};
use super::region::{Hosts, Set as _};
use crate::engine::Engine;
use crate::plan::term::TermNo;
use crate::sets::node_set::NodeSet;

/// Maximum work of a report: a few seconds.
const STEPS_MAX: u64 = 50_000_000;

/// Subject of the message about an exceeded cost limit.
const REPORT: &str = "the report";

const UNREACHABLE: &str = "the destination has no active node, approved route or service, so no rule currently gives \
     access to it";

/// Reports the access at the time `now`. `engine` must be the engine of `state`.
///
/// # Errors
/// A name in the query is unknown, or the report exceeds a cost limit.
pub fn access_report(
    engine: &Engine,
    state: &State,
    query: &ReportQuery,
    now: Timestamp,
) -> Result<AccessReport, ReportError> {
    report_with_usage(engine, state, query, None, now)
}

/// Like [`access_report`], with the use of each access.
///
/// # Errors
/// The same.
pub fn report_with_usage(
    engine: &Engine,
    state: &State,
    query: &ReportQuery,
    seen: Option<Arc<Observations>>,
    now: Timestamp,
) -> Result<AccessReport, ReportError> {
    report(engine, state, &Selection { seen, ..Selection::of(engine, state, query)? }, now)
}

/// Returns what the rules for a group open, even while it has no members.
///
/// # Errors
/// The result exceeds a cost limit.
pub fn group_access(
    engine: &Engine,
    state: &State,
    group: &str,
    now: Timestamp,
) -> Result<Vec<ReportRow>, ReportError> {
    let selection =
        Selection { group: Some(group.to_owned()), omits_members: true, ..Selection::default() };
    Ok(report(engine, state, &selection, now)?.rows)
}

fn report(
    engine: &Engine,
    state: &State,
    selection: &Selection,
    now: Timestamp,
) -> Result<AccessReport, ReportError> {
    let steps = Meter::new("report_steps", STEPS_MAX);
    let found = evaluate(engine, state, selection, active_nodes(engine, state, now), &steps)?;
    let warnings = Vec::from_iter(found.is_unreachable.then(|| UNREACHABLE.to_owned()));
    Ok(AccessReport { at: state.effective_now(now), rows: found.rows, warnings })
}

struct Evaluation {
    rows: Vec<ReportRow>,
    /// Selected sources of the rules that open a part of the destination.
    sources: Vec<TermNo>,
    is_unreachable: bool,
}

fn evaluate(
    engine: &Engine,
    state: &State,
    selection: &Selection,
    active: NodeSet,
    steps: &Meter,
) -> Result<Evaluation, ReportError> {
    let mut resolver = HostResolver::new(engine, active.clone(), steps);
    let wanted = match &selection.destination {
        Some((_, hosts)) => resolver.all().intersection(hosts),
        None => resolver.all(),
    };
    let permits = selected_permits(engine, selection, &wanted, &mut resolver, steps);
    let sources =
        BTreeSet::from_iter(permits.iter().flat_map(|selected| &selected.sources).copied());
    let mut holders = Holders::new(engine, state, selection, active, steps);
    if !selection.is_brief {
        holders.grant_requests(sources.iter().copied())?;
    }
    let mut rows = Rows::new(engine, state, selection, &wanted.nodes, steps);
    for selected in &permits {
        for term in &selected.sources {
            let [sources, reached] = resolver.connected(&selected.permit, *term, &selected.hosts);
            rows.add(selected, *term, &reached, &holders.of_source(*term, &sources))?;
        }
    }
    steps.charge(0, REPORT)?;
    let is_unreachable = selection.destination.is_some() && wanted.is_empty();
    Ok(Evaluation { rows: rows.finish(), sources: Vec::from_iter(sources), is_unreachable })
}

/// Returns the permits that concern a selection. The list is incomplete if `steps` is exceeded.
fn selected_permits<'a>(
    engine: &'a Engine,
    selection: &Selection,
    wanted: &Hosts,
    resolver: &mut HostResolver<'a>,
    steps: &Meter,
) -> Vec<SelectedPermit<'a>> {
    let mut selected = Vec::new();
    for mut permit in Permit::all(engine, steps).into_iter().take_while(|_| !steps.is_exceeded()) {
        steps.add(permit.sources.len());
        steps.add(permit.ports.iter().map(|open| open.ports.len()).sum());
        let sources = selection.sources(engine, &permit);
        if sources.is_empty() || !selection.narrow_to_port(&mut permit) {
            continue;
        }
        let opened = resolver.destination(&permit);
        let ranges = opened.addresses.ranges().len() + wanted.addresses.ranges().len();
        steps.add(4 * opened.nodes.words().len() + LOOKUP_STEPS * ranges);
        let hosts = Arc::new(opened.intersection(wanted));
        if !hosts.is_empty() {
            let needs_exit_node = resolver.needs_exit_node(&hosts);
            let ports = OnceCell::new();
            selected.push(SelectedPermit { permit, sources, hosts, needs_exit_node, ports });
        }
    }
    selected
}
