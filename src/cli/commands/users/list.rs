//! The command `users list`.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use hydrascale_api_types::UserJson;
use hydrascale_api_types::usage::{ActivityList, LIST_USER_ACTIVITY};
use hydrascale_api_types::users::LIST_USERS;

use super::label;
use crate::args::{Spelling, parse_group};
use crate::commands::groups::{self, GROUPS};
use crate::context::Context;
use crate::table::{Table, or_empty};
use crate::{idle, time};

/// Arguments of `users list`.
#[derive(Debug, Args)]
pub struct FilterArgs {
    /// Show only the user with this ID
    #[arg(short, long)]
    identifier: Option<u64>,
    /// Show only the user with this name
    #[arg(short, long)]
    name: Option<String>,
    /// Show only users with this email address
    #[arg(short, long)]
    email: Option<String>,
    /// Show only members of this group
    #[arg(long, value_parser = parse_group)]
    group: Option<String>,
    /// Show only users without a connected node, a sign-in or a used API key for this time, such as
    /// 90d
    #[arg(long, value_name = "TIME", value_parser = time::parse_age)]
    inactive: Option<Duration>,
}

pub(super) async fn run(
    filter: FilterArgs,
    spelling: Spelling,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let all = LIST_USERS.call([]);
    let id = filter.identifier.filter(|id| *id != 0);
    let call = match (id, filter.name) {
        (Some(id), _) => all.query("id", id),
        (None, Some(name)) => all.query("name", name),
        (None, None) => all.optional_query("email", filter.email),
    };
    let mut users = context.api()?.call(call).await?.users;
    if let Some(name) = &filter.group {
        let all = groups::fetch(context.api()?).await?;
        let group = GROUPS.find(&all, name)?;
        users.retain(|user| groups::contains(group, user));
    }
    let last_active = match filter.inactive {
        Some(period) => retain_inactive(&mut users, period, context).await?,
        None => BTreeMap::new(),
    };
    let mut table = Table::new(match spelling {
        Spelling::Current => &["ID", "Name", "Username", "Email", "Created"],
        Spelling::Old => &["ID", "Name", "Created"],
    });
    for user in &users {
        let id = user.id.to_string();
        let created = time::shown(user.created_at);
        let texts: &[&str] = match spelling {
            Spelling::Current => &[&id, &user.display_name, &user.name, &user.email, &created],
            Spelling::Old => &[&id, &user.name, &created],
        };
        table.row(texts.iter().copied().map(Into::into));
    }
    // Any sign-on can bring groups, so they would change the table of an unchanged installation.
    if !context.is_headscale() {
        table.optional_column("Groups", &users, |user| user.groups.join("\n"));
    }
    table.optional_column("Last active", &users, |user| or_empty(last_active.get(&user.id)));
    table.optional_column("Guest", &users, |user| {
        or_empty(
            user.guest
                .as_ref()
                .map(|guest| if guest.invited_until.is_some() { "invited" } else { "yes" }),
        )
    });
    table.optional_column("Access until", &users, |user| or_empty(user.ends_at.map(time::shown)));
    table.optional_column("Suspended by", &users, |user| user.suspended_by.join("\n"));
    table.optional_column("Reason", &users, |user| or_empty(user.suspension_reason.as_ref()));
    context.out.list(&table, &users)
}

/// Keeps the inactive users, and returns the text of each user's last activity.
async fn retain_inactive(
    users: &mut Vec<UserJson>,
    period: Duration,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<BTreeMap<u64, String>> {
    let ActivityList { users: activity, time: now } =
        context.api()?.call(LIST_USER_ACTIVITY.call([])).await?;
    let usages = BTreeMap::from_iter(activity.iter().map(|user| (user.id, user.usage)));
    let describe = |user: &UserJson| (label(user), usages.get(&user.id).copied());
    idle::retain(users, now.saturating_sub(period), describe, context.out);
    Ok(usages.iter().map(|(id, usage)| (*id, idle::last_use(usage, now))).collect())
}
