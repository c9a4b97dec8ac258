//! The `access` commands.

mod groups;
mod history;
mod report;
mod reviews;
mod usage;

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand};
use hydrascale_api_types::Call;
use hydrascale_api_types::access::{
    APPROVE_ACCESS, APPROVE_ACCESS_FOR, AccessRequestJson, DENY_ACCESS, GET_ACCESS_REQUEST,
    GRANT_ACCESS, LIST_ACCESS_REQUESTS, LIST_REQUESTABLE_GROUPS, NewGrant, NewRequest,
    REQUEST_ACCESS, REVOKE_ACCESS, RequestState, SHORTEN_ACCESS, ShorterTime,
};

pub use self::groups::{GroupsCommand, SetArgs};
pub use self::report::ReportArgs;
pub use self::reviews::{ChangeArgs, DecideArgs, ReviewsCommand, StartArgs};
use super::users;
use crate::args::parse_group;
use crate::client::ApiClient;
use crate::context::Context;
use crate::table::Table;
use crate::time;

/// Time between two requests for the decision.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time of an access for which none is given, unless the group allows less.
const DEFAULT_MS: u64 = 3_600_000;

/// The `access` commands.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Request temporary membership in a group
    Request {
        /// Group to ask for.
        #[command(flatten)]
        terms: Terms,
        /// Wait for the decision, and fail unless the request is approved
        #[arg(long)]
        wait: bool,
    },
    /// List pending and active requests
    List {
        /// Also list requests that were denied or ended in the last day
        #[arg(long)]
        all: bool,
    },
    /// Approve another user's request
    Approve {
        /// Request to approve.
        #[command(flatten)]
        which: Selection,
        /// Approve a shorter time, such as 30m [default: the requested time]
        #[arg(long = "for", value_name = "DURATION", value_parser = time::parse_duration)]
        duration: Option<Duration>,
    },
    /// Make active access expire earlier
    Shorten {
        /// Request whose access is running.
        #[command(flatten)]
        which: Selection,
        /// Remaining time, such as 15m
        #[arg(long, value_name = "DURATION", value_parser = time::parse_duration)]
        to: Duration,
    },
    /// Deny a request
    Deny(Selection),
    /// Revoke access now, or withdraw a request
    Revoke(Selection),
    /// Add another user to a group temporarily, without a request
    Grant {
        /// Name, email address or ID of the user
        #[arg(value_name = "USER")]
        user: String,
        /// Group to add the user to.
        #[command(flatten)]
        terms: Terms,
    },
    /// List the people and tagged nodes that can reach a destination, now or in the past
    Report(ReportArgs),
    /// Let reviewers confirm or reject the access that people have
    #[command(subcommand)]
    Reviews(ReviewsCommand),
    /// Manage the groups that users can request
    #[command(subcommand)]
    Groups(GroupsCommand),
}

/// Group, time and reason of an access.
#[derive(Debug, Args)]
pub struct Terms {
    /// Group, as shown by `access groups list`
    #[arg(value_parser = parse_group)]
    group: String,
    /// Purpose of the access, for the approver and the audit log
    #[arg(short, long)]
    reason: String,
    /// How long the access lasts, such as 8h [default: 1h, or the group's maximum if shorter]
    #[arg(long = "for", value_name = "DURATION", value_parser = time::parse_duration)]
    duration: Option<Duration>,
}

impl Terms {
    async fn duration_ms(&self, api: &ApiClient) -> anyhow::Result<u64> {
        if let Some(duration) = self.duration {
            return Ok(time::lifetime_ms(duration));
        }
        let groups = api.call(LIST_REQUESTABLE_GROUPS.call([])).await?.groups;
        let group = groups.iter().find(|group| group.name == self.group);
        Ok(group.map_or(DEFAULT_MS, |group| group.max_duration_ms.min(DEFAULT_MS)))
    }
}

/// Selection of a request.
#[derive(Debug, Args)]
pub struct Selection {
    /// The request's user, its group (group:NAME), both, or its ID
    #[arg(required = true, num_args = 1..=2, value_name = "REQUEST")]
    words: Vec<String>,
    /// Reason for your decision, for the audit log
    #[arg(short, long)]
    reason: Option<String>,
}

impl Selection {
    /// Adds the reason to the request of a decision.
    fn explained<Q, R>(&self, call: Call<Q, R>) -> Call<Q, R> {
        call.optional_query("reason", self.reason.as_ref())
    }

    /// Prints the result of a decision. A replica of version 0.2.0 ignores its reason.
    fn report(
        &self,
        request: &AccessRequestJson,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        if self.reason.as_ref().is_some_and(|reason| reason.trim() != request.decision_reason) {
            context.warn(&["the reason was not recorded: upgrade the server".to_owned()]);
        }
        context.out.result(&outcome(request), request)
    }

    /// Returns the only request in one of these states that all words match.
    async fn find(
        &self,
        api: &ApiClient,
        states: &[RequestState],
    ) -> anyhow::Result<AccessRequestJson> {
        let mut found = api.call(LIST_ACCESS_REQUESTS.call([])).await?.requests;
        found.retain(|request| {
            let names = [&request.id, &request.user, &request.user_name, &request.group];
            states.contains(&request.state) && self.words.iter().all(|word| names.contains(&word))
        });
        let words = self.words.join(" ");
        if found.len() > 1 {
            let all = found.iter().map(|request| format!("{} ({})", request.id, describe(request)));
            let all = Vec::from_iter(all).join(", ");
            bail!(
                "several requests match {words:?}; add the user or the group, or give an id: {all}"
            );
        }
        found.pop().with_context(|| format!("no open request matches {words:?}: see `access list`"))
    }
}

/// Runs a command of this group.
pub async fn run(command: AccessCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    use RequestState::{Active, Waiting};
    let api = context.api()?;
    let (which, request) = match command {
        AccessCommand::Groups(command) => return groups::run(command, context).await,
        AccessCommand::Report(args) => return args.run(context).await,
        AccessCommand::Reviews(command) => return Box::pin(reviews::run(command, context)).await,
        AccessCommand::List { all } => return list(all, context).await,
        AccessCommand::Request { terms, wait } => return request(terms, wait, context).await,
        AccessCommand::Approve { which, duration } => {
            return approve(&which, duration, context).await;
        }
        AccessCommand::Shorten { which, to } => {
            let id = which.find(api, &[Active]).await?.id;
            let body = ShorterTime { duration_ms: time::lifetime_ms(to) };
            let request = api.send(which.explained(SHORTEN_ACCESS.call([&id])), &body).await?;
            (which, request)
        }
        AccessCommand::Deny(which) => {
            let id = which.find(api, &[Waiting]).await?.id;
            let request = api.call(which.explained(DENY_ACCESS.call([&id]))).await?;
            (which, request)
        }
        AccessCommand::Revoke(which) => {
            let id = which.find(api, &[Waiting, Active]).await?.id;
            let request = api.call(which.explained(REVOKE_ACCESS.call([&id]))).await?;
            (which, request)
        }
        AccessCommand::Grant { user, terms } => return grant(&user, terms, context).await,
    };
    context.warn(&request.warnings);
    which.report(&request, context)
}

async fn grant(user: &str, terms: Terms, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    let body = NewGrant {
        user: users::find_id(api, user).await?.into(),
        duration_ms: terms.duration_ms(api).await?,
        group: terms.group,
        reason: terms.reason,
    };
    let request = api.send(GRANT_ACCESS.call([]), &body).await?;
    context.warn(&request.warnings);
    context.out.result(&outcome(&request), &request)
}

async fn request(terms: Terms, wait: bool, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let body = NewRequest {
        duration_ms: terms.duration_ms(context.api()?).await?,
        group: terms.group,
        reason: terms.reason,
    };
    let mut request = context.api()?.send(REQUEST_ACCESS.call([]), &body).await?;
    if wait {
        context.out.note(&outcome(&request));
        while request.state == RequestState::Waiting {
            tokio::time::sleep(POLL_INTERVAL).await;
            request = context.api()?.call(GET_ACCESS_REQUEST.call([&request.id])).await?;
        }
        ensure!(request.state == RequestState::Active, "{}", outcome(&request));
    }
    context.out.result(&outcome(&request), &request)
}

async fn approve(
    which: &Selection,
    duration: Option<Duration>,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let id = which.find(context.api()?, &[RequestState::Waiting]).await?.id;
    let mut request = context.api()?.call(GET_ACCESS_REQUEST.call([&id])).await?;
    let shorter_ms = duration.map(time::lifetime_ms);
    request.duration_ms = shorter_ms.unwrap_or(request.duration_ms);
    for line in &request.opens {
        context.out.hint(&format!("{} opens {line}", request.group));
    }
    context.warn(&request.warnings);
    let question = format!("Approve {}, with the reason {:?}?", describe(&request), request.reason);
    // The server refuses an own request, which needs no question.
    if request.can_decide && !context.confirm(&question, "Request not approved")? {
        return Ok(());
    }
    let api = context.api()?;
    let request = match shorter_ms {
        Some(duration_ms) => {
            api.send(which.explained(APPROVE_ACCESS_FOR.call([&id])), &ShorterTime { duration_ms })
                .await?
        }
        None => api.call(which.explained(APPROVE_ACCESS.call([&id]))).await?,
    };
    which.report(&request, context)
}

fn length(ms: u64) -> String {
    time::duration(Duration::from_millis(ms))
}

fn describe(request: &AccessRequestJson) -> String {
    format!("{} in {} for {}", request.user, request.group, length(request.duration_ms))
}

fn outcome(request: &AccessRequestJson) -> String {
    let AccessRequestJson { user, group, .. } = request;
    match request.state {
        RequestState::Waiting => {
            format!("Requested: {}; waiting for approval", describe(request))
        }
        RequestState::Active => {
            format!("{user} is in {group} until {}", time::shown(request.until))
        }
        RequestState::Denied => format!("{user}'s request for {group} was denied"),
        RequestState::Ended => format!("{user}'s request for {group} has ended"),
    }
}

async fn list(all: bool, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut requests = context.api()?.call(LIST_ACCESS_REQUESTS.call([])).await?.requests;
    requests.retain(|request| all || request.until.is_some());
    let mut table =
        Table::new(&["ID", "User", "Group", "Time", "State", "Until", "Decided by", "Reason"]);
    for request in &requests {
        let cells = [
            request.id.clone(),
            request.user.clone(),
            request.group.clone(),
            length(request.duration_ms),
            format!("{:?}", request.state).to_lowercase(),
            time::shown(request.until),
            request.decided_by.clone(),
            request.reason.clone(),
        ];
        table.row(cells.map(Into::into));
    }
    table.optional_column("Ended by", &requests, |request| request.ended_by.clone());
    context.out.list(&table, &requests)
}
