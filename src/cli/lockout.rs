//! Changes that take away the access of their own caller, or of the last owner.

use anyhow::bail;
use hydrascale_api_types::UserJson;
use hydrascale_api_types::dry_run::DryRun;
use hydrascale_api_types::users::LIST_USERS;

use crate::client::{ApiClient, ClientError};
use crate::commands::nodes::if_allowed;
use crate::context::Context;
use crate::targets::{Target, distinct};

/// Answer that accepts a lockout. A habitual `y` is not enough.
pub(crate) const LOCKOUT_ANSWER: &str = "confirm";

const OWN_ACCESS: &str = "own_access";
const LAST_OWNER: &str = "last_owner";

fn has_risk(dry_run: &DryRun, code: &str) -> bool {
    dry_run.effects.risks.iter().any(|risk| risk.code == code)
}

/// Returns a warning if the caller may be unable to undo the change.
pub(crate) fn warning(dry_run: &DryRun) -> Option<&'static str> {
    match [LAST_OWNER, OWN_ACCESS].map(|code| has_risk(dry_run, code)) {
        [true, true] => Some("This removes the last owner, and takes away your own access."),
        [true, false] => Some("This removes the last owner."),
        [false, true] => Some("This takes away your own access."),
        [false, false] => None,
    }
}

/// Asks before the first change if several users together include all owners.
pub(crate) async fn confirm_owners(
    targets: &[UserJson],
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let is_owner =
        |user: &&UserJson| user.role.as_deref() == Some("owner") && user.suspended_by.is_empty();
    let asks = context.shows_preview() && !context.is_dry_run();
    if !asks || targets.len() < 2 || !targets.iter().any(|user| is_owner(&user)) {
        return Ok(());
    }
    let Some(all) = if_allowed(context.api()?, LIST_USERS.call([])).await? else { return Ok(()) };
    let mut owners = all.users.iter().filter(is_owner);
    if owners.any(|owner| targets.iter().all(|target| target.id != owner.id)) {
        return Ok(());
    }
    let question =
        format!("This command removes the last owner. Type \"{LOCKOUT_ANSWER}\" to continue:");
    if !context.out.ask(&question)?.eq_ignore_ascii_case(LOCKOUT_ANSWER) {
        return Err(ClientError::Declined("Nothing was changed".to_owned()).into());
    }
    Ok(())
}

/// Moves the target that locks out the caller to the end, so that the command reaches all others.
/// `preview` returns the dry run of the command's write.
///
/// # Errors
/// Several targets lock out the caller, so no order works.
pub(crate) async fn caller_last<T: Target>(
    targets: Vec<T>,
    context: &mut Context<'_, '_>,
    preview: impl AsyncFn(&ApiClient, &T) -> anyhow::Result<DryRun>,
) -> anyhow::Result<Vec<T>> {
    let targets = distinct(targets);
    if targets.len() < 2 || context.is_dry_run() || context.api()?.is_local() {
        return Ok(targets);
    }
    let api = context.api()?;
    let mut ordered = Vec::new();
    let mut last: Option<T> = None;
    for target in targets {
        // A preview that fails must not prevent the change, which may be an urgent revocation.
        let previewed = Box::pin(preview(api, &target)).await;
        if !previewed.is_ok_and(|dry_run| has_risk(&dry_run, OWN_ACCESS)) {
            ordered.push(target);
            continue;
        }
        if let Some(other) = &last {
            bail!(
                "nothing was changed: two targets ({}; {}) each take away your own access, so the \
                 command would stop between them; leave out one, or use another credential",
                other.error_label(),
                target.error_label()
            );
        }
        last = Some(target);
    }
    ordered.extend(last);
    Ok(ordered)
}
