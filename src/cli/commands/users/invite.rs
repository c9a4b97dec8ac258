//! The `users invite` and `users set-end` commands.

use std::time::Duration;

use clap::Args;
use hydrascale_api_types::users::{EndDateRequest, INVITE_GUEST, InviteRequest, SET_END_DATE};
use hydrascale_net::clock;
use hydrascale_types::Timestamp;

use super::find_any;
use crate::args::parse_group;
use crate::context::Context;
use crate::time;

/// Arguments of `users invite`.
#[derive(Debug, Args)]
pub struct InviteArgs {
    /// Email address that the guest's identity provider has verified
    email: String,
    /// Group of the policy for the guest; can be repeated. Replaces those of an earlier invitation
    #[arg(long = "group", value_name = "GROUP", value_parser = parse_group)]
    groups: Vec<String>,
    /// Take away the groups of an earlier invitation
    #[arg(long, conflicts_with = "groups")]
    no_groups: bool,
    /// Length of the access from now, such as 8h or 90d [default: the guest's current end date, or 30d]
    #[arg(long = "for", value_name = "TIME", value_parser = time::parse_lifetime)]
    duration: Option<Duration>,
}

/// Arguments of `users set-end`.
#[derive(Debug, Args)]
pub struct EndArgs {
    /// Name, email address or ID of the user
    user: String,
    /// A date such as 2027-06-30, a time from now such as 30d, now, or never
    #[arg(value_name = "TIME", value_parser = parse_end)]
    end: End,
}

#[derive(Clone, Copy, Debug)]
struct End(Option<Timestamp>);

fn parse_end(text: &str) -> anyhow::Result<End> {
    Ok(End(match text.to_ascii_lowercase().as_str() {
        "never" => None,
        // The server's clock decides when that is.
        "now" => Some(Timestamp::default()),
        _ => {
            let at = time::parse_future(text)?;
            anyhow::ensure!(
                at > clock::now(),
                "this time has passed; to end the access at once, write now"
            );
            Some(at)
        }
    }))
}

pub(super) async fn invite(args: InviteArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let request = InviteRequest {
        email: args.email,
        groups: (args.no_groups || !args.groups.is_empty()).then_some(args.groups),
        duration_ms: args.duration.map(time::lifetime_ms),
    };
    let response = context.api()?.send(INVITE_GUEST.call([]), &request).await?;
    context.warn(&response.warnings);
    let user = &response.user;
    let access = format!("{} is a guest until {}", user.email, time::shown(user.ends_at));
    let Some(link) = &response.link else {
        return context
            .out
            .result(&format!("{access}, and has already accepted the invitation"), &response);
    };
    let until = user.guest.as_ref().and_then(|guest| guest.invited_until);
    context
        .out
        .note(&format!("{access}. Send this link; it works once, until {}:", time::shown(until)));
    context.out.text_or(link, &response)
}

pub(super) async fn set_end(args: EndArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let id = find_any(context.api()?, &args.user).await?.id;
    let response =
        context.api()?.send(SET_END_DATE.call([&id]), &EndDateRequest { at: args.end.0 }).await?;
    context.warn(&response.warnings);
    let user = &response.user;
    let sentence = match user.ends_at {
        None => format!("{} has no end date", user.name),
        Some(_) if user.suspended_by.iter().any(|source| source == "end-date") => {
            format!("The access of {} has ended", user.name)
        }
        Some(at) => format!("The access of {} ends at {}", user.name, time::shown(at)),
    };
    context.out.result(&sentence, user)
}
