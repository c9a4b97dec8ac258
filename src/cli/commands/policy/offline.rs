//! `policy check --offline`.

use hydrascale_policy::check_offline;
use serde::Serialize;

use crate::context::Context;

/// The response of `policy check`, and what only a server can check.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Checked {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    not_checked: Vec<String>,
}

pub(super) fn check(text: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let found = check_offline(text)?;
    let checked = Checked { warnings: found.warnings.lines(), not_checked: found.not_checked };
    context.warn(&checked.warnings);
    for line in &checked.not_checked {
        context.out.hint(&format!("not checked: {line}"));
    }
    let sentence = "Policy is valid, as far as it can be checked without a server";
    context.out.result(sentence, &checked)
}
