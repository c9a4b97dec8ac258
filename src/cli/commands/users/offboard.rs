//! The command `users offboard`.

use clap::Args;
use hydrascale_api_types::UserJson;
use hydrascale_api_types::creators::{
    EntityJson, LIST_LEFTOVERS, LeftoverJson, LeftoversResponse, OFFBOARD_USER, OffboardRequest,
};

use super::{UserArgs, find_id, label};
use crate::client::ApiClient;
use crate::commands::credentials::{TakeOverArgs, section, table};
use crate::commands::nodes;
use crate::context::Context;
use crate::lockout::{caller_last, confirm_owners};
use crate::table::TableStyle;
use crate::targets::for_each;

/// Kind of another account of the same person.
const ACCOUNT: &str = "user";

/// Arguments of `users offboard`.
#[derive(Debug, Args)]
pub struct OffboardArgs {
    #[command(flatten)]
    users: UserArgs,
    /// Revoke an item such as node:laptop, a kind such as auth-key, or all; can be repeated
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    revoke: Vec<String>,
    /// Transfer an item, a kind or all to another user; the most specific entry wins
    #[arg(long, value_name = "WHAT", value_delimiter = ',')]
    hand_over: Vec<String>,
    /// Name or ID of the new owner [default: you, if you are logged in]
    #[arg(long, value_name = "USER")]
    to: Option<String>,
    #[command(flatten)]
    secrets: TakeOverArgs,
}

pub(super) async fn run(args: OffboardArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut users = args.users.find(context.api()?).await?;
    let body = request(context.api()?, &args).await?;
    if !only_lists(&body) {
        confirm_owners(&users, context).await?;
        users = caller_last(users, context, async |api, user| {
            Ok(api.dry_run(&OFFBOARD_USER.call([&user.id]), &body).await?)
        })
        .await?;
    }
    for_each(users, context, async |user, context| {
        offboard(&user, &body, args.secrets, context).await
    })
    .await
}

async fn request(api: &ApiClient, args: &OffboardArgs) -> anyhow::Result<OffboardRequest> {
    let successor = match &args.to {
        Some(to) => Some(find_id(api, to).await?.into()),
        None => None,
    };
    Ok(OffboardRequest {
        revoke: with_node_ids(api, &args.revoke).await?,
        hand_over: with_node_ids(api, &args.hand_over).await?,
        successor,
    })
}

const fn only_lists(request: &OffboardRequest) -> bool {
    request.revoke.is_empty() && request.hand_over.is_empty()
}

async fn offboard(
    user: &UserJson,
    body: &OffboardRequest,
    secrets: TakeOverArgs,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let name = label(user);
    let style = context.out.table_style();
    let only_lists = only_lists(body);
    if only_lists || !context.skips_prompts() {
        let left = context.api()?.call(LIST_LEFTOVERS.call([&user.id])).await?;
        let preview = preview(&left, body, style);
        if only_lists {
            context.out.result(&preview, &left)?;
            context.out.hint(
                "Nothing was changed. To continue, repeat the command with --revoke and \
                 --hand-over. Each takes an ID, a kind or `all`, as in \
                 `--revoke all --hand-over node,approval`.",
            );
            return Ok(());
        }
        context.out.note(&preview);
        let question = format!("Suspend user {name} and apply these decisions?");
        if !context.confirm(&question, "User not off-boarded")? {
            return Ok(());
        }
    }
    let call = OFFBOARD_USER.call([&user.id]);
    let answer = context.api()?.send(call, body).await?;
    let revoked = section("Revoked", &answer.ended, style);
    let kept = section("Kept", &answer.kept, style);
    let text = format!("Off-boarded user {name}\n{revoked}\n{kept}");
    secrets.finish((&text, &answer), (&answer.stopped, &answer.warnings), context).await
}

async fn with_node_ids(api: &ApiClient, entries: &[String]) -> anyhow::Result<Vec<String>> {
    let mut resolved = Vec::new();
    for entry in entries {
        resolved.push(nodes::with_node_id(api, entry).await?);
    }
    Ok(resolved)
}

fn preview(left: &LeftoversResponse, request: &OffboardRequest, style: TableStyle) -> String {
    let mut table = table(left.leftovers.iter().map(|leftover| &leftover.entity));
    table.optional_column("Decision", &left.leftovers, |leftover| {
        decision(leftover, &left.leftovers, request)
    });
    let mut lines = vec![match left.leftovers.is_empty() {
        true => "The user leaves no credential, node or approval behind.".to_owned(),
        false => table.render(style),
    }];
    let mentions = left.mentions.iter();
    lines.extend(mentions.map(|place| format!("The policy mentions the user at {place}")));
    lines.join("\n")
}

/// Describes what the request does with one of `all`.
fn decision(leftover: &LeftoverJson, all: &[LeftoverJson], request: &OffboardRequest) -> String {
    let mut entities = all.iter().map(|other| &other.entity);
    let client = entities.find(|of| leftover.through.as_ref() == Some(&of.id));
    let kept_client = client.filter(|client| revokes(client, request) != Some(true));
    match (kept_client, revokes(&leftover.entity, request)) {
        (_, Some(true)) if leftover.entity.kind == ACCOUNT => "same person: off-board".to_owned(),
        _ if leftover.entity.kind == ACCOUNT => "keep".to_owned(),
        (Some(account), _) if account.kind == ACCOUNT => format!("kept with {}", account.id),
        _ if leftover.personal => "always revoked".to_owned(),
        _ if request.revoke.contains(&leftover.entity.id) => "revoke".to_owned(),
        (Some(client), _) => format!("kept if {} is kept", client.id),
        (None, Some(true)) => "revoke".to_owned(),
        (None, Some(false)) => "hand over".to_owned(),
        (None, None) => "needed".to_owned(),
    }
}

/// Returns true if the most specific entry for an entity revokes it; `None` if it has no entry.
fn revokes(entity: &EntityJson, request: &OffboardRequest) -> Option<bool> {
    if entity.kind == ACCOUNT {
        return Some(!request.hand_over.contains(&entity.id));
    }
    // The id of a `user-node` starts with a more general kind, whose hand-over does not include it.
    let of_id = entity.id.split(':').next().unwrap_or_default();
    let general = [of_id, "all"];
    let needs_own = entity.kind != of_id && request.hand_over.iter().any(|kind| kind == of_id);
    [entity.id.as_str(), &entity.kind]
        .into_iter()
        .chain(general.into_iter().filter(|_| !needs_own))
        .find_map(|entry| {
            let has = |list: &[String]| list.iter().any(|listed| listed == entry);
            (has(&request.revoke) || has(&request.hand_over)).then(|| has(&request.revoke))
        })
}
