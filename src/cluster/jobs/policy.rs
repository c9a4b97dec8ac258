//! Jobs for a policy that did not come through the API, but from an import or an older backup.

use hydrascale_policy::{hidden_characters, references};
use hydrascale_proto::state::v1::SetPolicyReferences;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::PolicyVersion;

use super::JobInput;
use crate::alarms;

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
    let text = input.state.policy().and_then(|policy| alarm_text(policy));
    Vec::from_iter(alarms::command(input.state, SUBJECT, text.as_deref()).map(Op::SetAlarm))
}

fn alarm_text(policy: &PolicyVersion) -> Option<String> {
    let places = hidden_characters(&policy.text);
    let first = places.iter().next()?;
    Some(format!("it may not mean what it shows, and `policy get` lists the places: {first}"))
}
