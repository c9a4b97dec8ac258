//! `policy check --offline`.

use hydrascale_api_types::policy::UnmatchedRuleJson;
use hydrascale_policy::check_offline;
use serde::Serialize;

use crate::context::Context;

/// The response of `policy check`, and what only a server can check.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Checked {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unmatched: Vec<UnmatchedRuleJson>,
    not_checked: Vec<String>,
}

pub(super) fn check(text: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let found = check_offline(text)?;
    let checked = Checked {
        warnings: found.warnings.lines(),
        unmatched: found.unmatched.into_iter().map(Into::into).collect(),
        not_checked: found.not_checked,
    };
    context.warn(&checked.warnings);
    super::list_unmatched(&checked.unmatched, context);
    for line in &checked.not_checked {
        context.out.hint(&format!("not checked: {line}"));
    }
    let sentence = "Policy is valid, as far as it can be checked without a server";
    context.out.result(sentence, &checked)
}
