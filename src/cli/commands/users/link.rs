//! The command `users link`.

use anyhow::bail;
use clap::{ArgGroup, Args};
use hydrascale_api_types::users::{LINK_USERS, LinkJson, LinkRequest};

use crate::context::Context;
use crate::output::Output;
use crate::plural::counted;
use crate::table::Table;

/// Arguments of `users link`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("users").required(true).args(["user", "from_issuer", "local"])))]
pub struct LinkArgs {
    /// Name, email address or ID of the user to keep
    #[arg(value_name = "USER")]
    user: Option<String>,
    /// Link all users of this former issuer
    #[arg(long, value_name = "URL")]
    from_issuer: Option<String>,
    /// Link all users who were created with `users create`
    #[arg(long)]
    local: bool,
    /// Provider of the new accounts, if several are configured
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    /// Subject of the user's account [default: the account with the user's verified email address]
    #[arg(long, requires = "user")]
    subject: Option<String>,
    /// Cancel links that are still waiting for a login
    #[arg(long, conflicts_with_all = ["provider", "subject"])]
    cancel: bool,
}

pub(super) async fn run(args: LinkArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let user = match &args.user {
        Some(user) => Some(super::find_id(context.api()?, user).await?.into()),
        None => None,
    };
    let mut body = LinkRequest {
        user,
        from_issuer: args.from_issuer,
        local: args.local,
        provider: args.provider,
        subject: args.subject,
        cancel: args.cancel,
        preview: true,
    };
    // With `preview`, the request is a read.
    let links = context.api()?.without_review().send(LINK_USERS.call([]), &body).await?.links;
    body.preview = false;
    let table = table(&links, context.out);
    if context.is_dry_run() {
        context.out.list(&table, &links)?;
        return context.hint_effects(&LINK_USERS.call([]), &body).await;
    }
    let text = table.render(context.out.table_style());
    context.out.note(text.trim_end());
    let count = |links: &[LinkJson]| links.iter().filter(|link| !link.skipped).count();
    if count(&links) == 0 {
        bail!("no user can be changed; the table has the reasons");
    }
    let question = format!("Change {}?", counted(count(&links), "user"));
    if !context.confirm(&question, "No user changed")? {
        return Ok(());
    }
    let links = context.api()?.send(LINK_USERS.call([]), &body).await?.links;
    let changed = count(&links);
    let skipped = links.len() - count(&links);
    context.out.result(&format!("Users changed: {changed}, skipped: {skipped}"), &links)
}

fn table(links: &[LinkJson], out: &Output<'_>) -> Table {
    let mut table = Table::new(&["User", "Email", "Role", "Nodes", "Effect"]);
    for link in links {
        let effect = out.add_target_flags(&link.effect);
        let cells = [
            link.user.name.clone(),
            link.user.email.clone(),
            link.user.role.clone().unwrap_or_else(|| "member".to_owned()),
            link.nodes.to_string(),
            format!("{}{effect}", if link.skipped { "skipped: " } else { "" }),
        ];
        table.row(cells.map(Into::into));
    }
    table
}
