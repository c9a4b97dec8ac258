//! The `access reviews` commands.

mod show;

use std::time::Duration;

use anyhow::ensure;
use clap::{ArgGroup, Args, Subcommand};
use hydrascale_api_types::IdText;
use hydrascale_api_types::reviews::{
    APPLY_REVIEW, AppliedRemovals, CANCEL_REVIEW, DECIDE_REVIEW, Decision, Decisions,
    FINISH_REVIEW, GET_REVIEW, LIST_REVIEWS, NewReview, ReviewChanges, ReviewItemJson, ReviewJson,
    START_REVIEW, UPDATE_REVIEW,
};

use crate::client::ApiClient;
use crate::commands::users;
use crate::context::Context;
use crate::{counted, time};

const DECLINED: &str = "Nothing was changed";

/// The `access reviews` commands.
#[derive(Debug, Subcommand)]
pub enum ReviewsCommand {
    /// List reviews, newest first; without a role, only those that name you as a reviewer
    List,
    /// Start a review of the people in groups, with access to tags, or with roles
    Start(StartArgs),
    /// Show the items of a review, and who decided what and when
    Show {
        /// ID of the review
        id: u64,
        /// Print CSV instead of tables
        #[arg(long)]
        csv: bool,
    },
    /// Decide, as a reviewer, that access stays
    Keep(DecideArgs),
    /// Decide, as a reviewer, that access must end; `apply` then removes it
    Remove(DecideArgs),
    /// Take decisions back, as a reviewer
    Reset(DecideArgs),
    /// Make the decisions of a review final
    Finish {
        /// ID of the review
        id: u64,
    },
    /// Remove the access that the reviewers have rejected
    Apply {
        /// ID of the review
        id: u64,
    },
    /// Replace the reviewers, or change whether a review repeats
    Set(ChangeArgs),
    /// Delete a review that is not finished, with its decisions
    Cancel {
        /// ID of the review
        id: u64,
    },
}

/// Arguments of `access reviews start`.
#[derive(Debug, Args)]
pub struct StartArgs {
    /// What to review, such as group:ops, tag:db or role:admin
    #[arg(required = true, value_name = "SUBJECT")]
    subjects: Vec<String>,
    /// Names, email addresses or IDs of the reviewers, separated by commas; they need no role
    #[arg(long, required = true, value_name = "USER", value_delimiter = ',')]
    reviewer: Vec<String>,
    /// Name of the review [default: the subjects]
    #[arg(long)]
    name: Option<String>,
    /// Time until the review is overdue, at most 91d, or a date [default: 14d]
    #[arg(long, value_name = "TIME", value_parser = time::parse_lifetime)]
    due: Option<Duration>,
    /// Start another review every 91 days
    #[arg(long)]
    quarterly: bool,
}

/// Arguments of `access reviews set`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub struct ChangeArgs {
    /// ID of the review
    id: u64,
    /// Complete list of reviewers, separated by commas; decisions of former reviewers stay
    #[arg(long, group = "change", value_name = "USER", value_delimiter = ',')]
    reviewer: Option<Vec<String>>,
    /// Start another review every 91 days
    #[arg(long, group = "change")]
    quarterly: bool,
    /// Start no further review
    #[arg(long, group = "change", conflicts_with = "quarterly")]
    once: bool,
}

/// Items of a review that get a decision.
#[derive(Debug, Args)]
pub struct DecideArgs {
    /// ID of the review
    id: u64,
    /// Numbers of items from `access reviews show`, or names of users for all of their items
    #[arg(required_unless_present = "all", value_name = "ITEM")]
    items: Vec<String>,
    /// Select all undecided items that you can decide; with `reset`, all decided ones
    #[arg(long, conflicts_with = "items")]
    all: bool,
    /// Explanation, which the review keeps with the decision
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
}

pub(super) async fn run(
    command: ReviewsCommand,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        ReviewsCommand::List => {
            show::list(&api.call(LIST_REVIEWS.call([])).await?.reviews, context)
        }
        ReviewsCommand::Show { id, csv } => {
            show::details(&api.call(GET_REVIEW.call([&id])).await?, csv, context)
        }
        ReviewsCommand::Start(args) => {
            let body = NewReview {
                name: args.name.unwrap_or_default(),
                subjects: args.subjects,
                reviewers: find_users(api, &args.reviewer).await?,
                duration_ms: args.due.map(time::lifetime_ms),
                repeats: args.quarterly,
            };
            let review = api.send(START_REVIEW.call([]), &body).await?;
            print("Started", &review, context)
        }
        ReviewsCommand::Set(args) => {
            let reviewers = match &args.reviewer {
                Some(names) => Some(find_users(api, names).await?),
                None => None,
            };
            let repeats = (args.quarterly || args.once).then_some(args.quarterly);
            let body = ReviewChanges { reviewers, repeats };
            let review = api.send(UPDATE_REVIEW.call([&args.id]), &body).await?;
            print("Changed", &review, context)
        }
        ReviewsCommand::Keep(args) => args.run(Decision::Keep, context).await,
        ReviewsCommand::Remove(args) => args.run(Decision::Remove, context).await,
        ReviewsCommand::Reset(args) => args.run(Decision::Undecided, context).await,
        ReviewsCommand::Finish { id } => {
            let question =
                format!("Finish review {id}? Its decisions cannot be changed afterwards.");
            if !context.confirm(&question, DECLINED)? {
                return Ok(());
            }
            let review = context.api()?.call(FINISH_REVIEW.call([&id])).await?;
            print("Finished", &review, context)
        }
        ReviewsCommand::Apply { id } => apply(id, context).await,
        ReviewsCommand::Cancel { id } => {
            if !context.confirm(&format!("Delete review {id} and its decisions?"), DECLINED)? {
                return Ok(());
            }
            let response = context.api()?.call(CANCEL_REVIEW.call([&id])).await?;
            context.out.result(&format!("Canceled review {id}"), &response)
        }
    }
}

impl DecideArgs {
    async fn run(self, decision: Decision, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
        let api = context.api()?;
        let details = api.call(GET_REVIEW.call([&self.id])).await?;
        let items = self.select(&details.items, decision)?;
        let body = Decisions { items, decision, comment: self.comment.unwrap_or_default() };
        let review = api.send(DECIDE_REVIEW.call([&self.id]), &body).await?;
        let action = match decision {
            Decision::Keep => "Decided to keep",
            Decision::Remove => "Decided to remove",
            Decision::Undecided => "Took back the decision on",
        };
        let items = counted(body.items.len(), "item");
        let text = format!("{action} {items}. {}", show::next_step(&review));
        context.warn(&review.warnings);
        context.out.result(&text, &review)
    }

    /// Names are matched against the items, because a reviewer may be unable to list users.
    fn select(&self, items: &[ReviewItemJson], decision: Decision) -> anyhow::Result<Vec<u64>> {
        let see = format!("see `access reviews show {}`", self.id);
        let mut numbers = Vec::new();
        if self.all {
            let is_reset = decision == Decision::Undecided;
            let selected = items.iter().filter(|item| {
                item.can_decide && (item.decision != Decision::Undecided) == is_reset
            });
            numbers.extend(selected.map(|item| item.number));
            ensure!(!numbers.is_empty(), "--all selects no item that you can decide: {see}");
        }
        for word in &self.items {
            let number = word.parse::<u64>().ok();
            let found = Vec::from_iter(items.iter().filter(|item| {
                match number {
                    Some(number) => item.number == number,
                    None => [&*item.user, item.user.split('@').next().unwrap_or_default()]
                        .iter()
                        .any(|name| name.eq_ignore_ascii_case(word)),
                }
            }));
            ensure!(!found.is_empty(), "no item matches {word:?}: {see}");
            ensure!(
                found.iter().all(|item| item.user_id == found[0].user_id),
                "several users have the name {word:?}: give the numbers of the items"
            );
            numbers.extend(found.iter().map(|item| item.number));
        }
        numbers.sort_unstable();
        numbers.dedup();
        Ok(numbers)
    }
}

async fn apply(id: u64, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    context.describe_response(|plan| describe_removals("Planned", plan));
    if !context.confirm(&format!("Apply the removals of review {id}?"), DECLINED)? {
        return Ok(());
    }
    let applied = context.api()?.call(APPLY_REVIEW.call([&id])).await?;
    context.warn(&applied.warnings);
    context.out.result(&describe_removals("Done", &applied), &applied)
}

fn describe_removals(title: &str, removals: &AppliedRemovals) -> String {
    let sections = [(title, &removals.done), ("To do elsewhere", &removals.open)];
    let present = sections.iter().filter(|(_, steps)| !steps.is_empty());
    let texts =
        Vec::from_iter(present.map(|(title, steps)| format!("{title}:\n  {}", steps.join("\n  "))));
    if texts.is_empty() { "Nothing is left to remove".to_owned() } else { texts.join("\n") }
}

async fn find_users(api: &ApiClient, names: &[String]) -> anyhow::Result<Vec<IdText>> {
    let mut ids = Vec::new();
    for name in names {
        ids.push(users::find_id(api, name).await?.into());
    }
    Ok(ids)
}

fn print(verb: &str, review: &ReviewJson, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    context.warn(&review.warnings);
    context.out.result(&format!("{verb} review {}", show::summary(review)), review)
}
