//! Jobs for a policy that did not come through the API, but from an import, an older backup or
//! an older version.

use hydrascale_findings::FindingCode;
use hydrascale_policy::{hidden_characters, pending_email_matches, references};
use hydrascale_proto::state::v1::SetPolicyReferences;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{PolicyVersion, State};

use super::JobInput;
use crate::report::alarms::{Alarm, clear_command};

const SUBJECT: &str = "policy in force";

/// Stores the names to which the policy refers, if it was set without them.
pub(super) fn store_references(input: &JobInput<'_>) -> Vec<Op> {
    let state = input.state;
    let Some(policy) = state.policy().filter(|_| !state.has_policy_references()) else {
        return Vec::new();
    };
    let references = Some(references(&policy.text, state));
    vec![SetPolicyReferences { policy_version: policy.version, references }.into()]
}

/// Keeps an alarm raised while the policy can look different from what it means.
pub(super) fn update_alarm(input: &JobInput<'_>) -> Vec<Op> {
    let hidden = input.state.policy().and_then(|policy| alarm(policy));
    let command = match hidden.or_else(|| email_case_alarm(input.state)) {
        Some(alarm) => alarm.command(SUBJECT, input.state),
        None => clear_command(SUBJECT, input.state),
    };
    Vec::from_iter(command.map(Op::SetAlarm))
}

fn alarm(policy: &PolicyVersion) -> Option<Alarm> {
    let places = hidden_characters(&policy.text);
    let first = places.iter().next()?;
    let problem = format!("it may not mean what it shows: {first}");
    Some(Alarm::new(FindingCode::PolicyHiddenCharacters, &problem))
}

fn email_case_alarm(state: &State) -> Option<Alarm> {
    let emails = pending_email_matches(state);
    let problem = format!(
        "it does not match e-mail addresses that differ in case yet, such as {:?} ({} in total)",
        emails.first()?,
        emails.len()
    );
    Some(Alarm::new(FindingCode::PolicyEmailCase, &problem))
}
