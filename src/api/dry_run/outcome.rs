//! Comparison of the state that follows from a request with the state that follows without it.

use std::sync::Arc;

use hydrascale_api_types::Permission::{Undo, Write};
use hydrascale_api_types::dry_run::DryRun;
use hydrascale_cluster::{Limit, Sandbox};
use hydrascale_explain::effects::{Comparison, Risk};
use hydrascale_netmap::dns::DnsSettings;
use hydrascale_netmap::{NetmapConfig, NetmapInput};
use hydrascale_proto::state::v1::AuditRow;
use hydrascale_state::rights::Area;
use hydrascale_state::{Authority, State};
use serde_json::{Value, json};

use super::summary::Summary;
use super::{changes, dns, risks};
use crate::call::{Call, StateCopy};
use crate::v1::holders::stop_risk;

/// Maximum number of routes that a note names.
const NAMED_ROUTES_MAX: usize = 10;

/// What a request would cause. Its caller may not be allowed to read all of it.
pub(crate) struct Outcome {
    pub(crate) comparison: Comparison,
    /// Authority of the caller in the compared tailnet.
    reader: Authority,
    records: Vec<AuditRow>,
    /// The caller's tailnet without and with the request.
    states: [Arc<State>; 2],
    /// Note about automatic approvals that outlast their reason.
    kept_approvals: Option<String>,
    is_settled: bool,
}

impl Outcome {
    /// Runs the follow-up work with and without the commands of a request, so that work which was
    /// due anyway is not attributed to it. Call it on a blocking thread.
    pub(crate) fn of(call: &Call, copy: &StateCopy) -> Self {
        let now = call.now();
        let settle = |sandbox: &mut Sandbox| {
            sandbox.advance(now);
            sandbox.settle()
        };
        let (mut before, mut after) = (copy.original.clone(), copy.current());
        let is_of_tailnets = matches!(call.route().permission, Write(Area::Tailnets));
        let administered = after.administered().filter(|_| is_of_tailnets);
        let mut is_settled = settle(&mut before) & settle(&mut after);
        let records =
            changes::caused_records(&copy.original.state(), &before.state(), &after.state());
        let states = [before.state(), after.state()];
        let kept_approvals = describe_kept_approvals(&mut before, &mut after);
        let (inputs, config, reader) = match administered {
            None => {
                let inputs = [&before, &after].map(|side| side.netmap_input(copy.original_input()));
                (inputs, call.streams().config(), call.caller().read_authority())
            }
            // The effects are in another tailnet, in which an operator has all rights.
            Some(id) => {
                let inputs = [before, after].map(|mut side| {
                    side.enter(id);
                    is_settled &= settle(&mut side);
                    NetmapInput::of(0, side.state())
                });
                let mut config = NetmapConfig::default();
                inputs[0].state.base_domain().clone_into(&mut config.dns.base_domain);
                (inputs, Arc::new(config), Authority::UNLIMITED)
            }
        };
        let comparison = Comparison::for_reader(inputs.each_ref(), &reader, &config, now);
        Self { comparison, reader, records, states, kept_approvals, is_settled }
    }

    /// Returns the part that the caller may read. `body` is the handler's response, which can have
    /// a secret.
    pub(crate) fn describe(&self, call: &Call, body: Value) -> DryRun {
        let states = self.states.each_ref().map(|state| &**state);
        let mut effects = self.comparison.effects(&self.reader);
        effects.risks.splice(..0, risks::own_access(call, states));
        effects.risks.extend(risks::unnamed_deletion(call, states, &self.records));
        if !self.is_settled {
            effects.incomplete = true;
            let text = "The change causes more follow-up work than a dry run can show.".to_owned();
            effects.risks.push(Risk { code: "incomplete".to_owned(), text });
        }
        if matches!(call.route().permission, Write(Area::Users) | Undo) {
            effects.risks.extend(stop_risk(call, states[0], states[1]));
        }
        if effects.incomplete {
            call.count_limit(Limit::DryRunWork);
        }
        let needed = call.route().dry_run_response;
        let is_hidden = needed.is_some_and(|rights| !call.caller().rights().covers(rights));
        effects.filtered |= is_hidden;
        let mut notes = Vec::new();
        if !effects.filtered {
            let warnings = body["warnings"].as_array().into_iter().flatten();
            notes.extend(warnings.filter_map(Value::as_str).map(str::to_owned));
            notes.extend(self.kept_approvals.clone());
        }
        if matches!(call.route().permission, Write(Area::Dns)) {
            let config = call.streams().config();
            notes.extend(dns::notes(&states.map(|state| DnsSettings::of(&config.dns, state))));
        }
        let (changes, more_changes) = changes::readable(call, &self.records);
        let response = (needed.is_some() && !is_hidden).then_some(body);
        // Effects name settings without their values. Other fields can have times and random IDs.
        let settings =
            changes.iter().filter(|change| change.object == "tailnet" && !change.before.is_empty());
        let replaced = Vec::from_iter(settings.map(|change| [&change.field, &change.before]));
        let covered = json!([effects.fingerprint, replaced, response]).to_string();
        let fingerprint = blake3::hash(covered.as_bytes()).to_string();
        let summary = Summary { reader: &call.caller().read_authority(), states }.lines(&changes);
        DryRun { effects, changes, summary, more_changes, notes, fingerprint, response }
    }
}

/// Names the routes that stay approved although a new policy would not approve them.
fn describe_kept_approvals(before: &mut Sandbox, after: &mut Sandbox) -> Option<String> {
    let (old, new) = (before.state(), after.state());
    if old.current_policy_version() == new.current_policy_version() {
        return None;
    }
    let old_permissions = before.policy(&old).permissions().ok()?;
    let new_permissions = after.policy(&new).permissions().ok()?;
    let mut kept = Vec::new();
    for node in new.nodes() {
        let known = old_permissions.outdated_approvals(&old, node);
        let outdated = new_permissions.outdated_approvals(&new, node).into_iter();
        let added = outdated.filter(|approval| known.binary_search(approval).is_err());
        kept.extend(added.map(|(route, _)| format!("{route} of {}", node.given_name)));
    }
    if kept.len() > NAMED_ROUTES_MAX {
        let more = kept.split_off(NAMED_ROUTES_MAX).len();
        kept.push(format!("and {more} more"));
    }
    (!kept.is_empty()).then(|| {
        format!(
            "routes that an earlier policy approved automatically stay approved: {}; to withdraw \
             them, roll back the policy, or change the routes of the nodes",
            kept.join(", ")
        )
    })
}
