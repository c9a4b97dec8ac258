//! The `users` commands.

mod create;
mod invite;
mod link;
mod list;
mod lookup;
mod offboard;
mod show;

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use hydrascale_api_types::users::{
    DELETE_USER, LIST_USERS, RENAME_USER, RESTORE_USER, SET_USER_ROLE, SUSPEND_USER, UserResponse,
};
use hydrascale_api_types::{Endpoint, NoBody, UserJson};

use super::credentials::TakeOverArgs;
use super::undo::{RestoreArgs, deleted};
use crate::args::Spelling;
use crate::client::{ApiClient, ClientError};
use crate::context::Context;
use crate::lockout::{caller_last, confirm_owners};
use crate::table::{Table, or_empty};
use crate::targets::{Target, for_each};

pub use self::create::CreateArgs;
pub use self::invite::{EndArgs, InviteArgs};
pub use self::link::LinkArgs;
pub use self::list::FilterArgs;
pub(crate) use self::lookup::{find, find_any, find_id, find_if_allowed, parameter};
pub use self::offboard::OffboardArgs;

const OWNS_NODES_REMEDY: &str = "transfer the user's nodes with `nodes move`, delete them with `nodes delete`, or see \
     `users offboard`";

/// The `users` commands.
#[derive(Debug, Subcommand)]
pub enum UsersCommand {
    /// Create a user
    Create(CreateArgs),
    /// Invite a guest, who gets only what the policy gives to their address or their groups
    Invite(InviteArgs),
    /// Set the time at which the access of a user or a guest ends
    SetEnd(EndArgs),
    /// List users
    List(FilterArgs),
    /// Show users with their roles, groups and nodes; without a user, the same as `list`
    Show {
        /// Names, email addresses or IDs of the users
        #[arg(value_name = "USER", conflicts_with = "FilterArgs")]
        users: Vec<String>,
        /// Arguments of the list.
        #[command(flatten)]
        filter: FilterArgs,
    },
    /// Rename a user
    Rename(RenameArgs),
    /// Delete users who own no nodes
    Delete(UserArgs),
    /// List the deleted users who can be restored
    Deleted,
    /// Restore users who were deleted in the last seven days, without their keys
    Undelete(RestoreArgs),
    /// Suspend users, which blocks their nodes, their logins and the secrets that they hold
    Suspend {
        /// Users to suspend.
        #[command(flatten)]
        users: UserArgs,
        /// Handover of their secrets.
        #[command(flatten)]
        secrets: TakeOverArgs,
    },
    /// Undo `users suspend`; for a deleted user, see `users undelete`
    Restore(UserArgs),
    /// List what a departing user owns; with --revoke or --hand-over, suspend the user and revoke
    /// or transfer each item
    Offboard(OffboardArgs),
    /// Link users to their accounts at a new identity provider; they keep their nodes and access
    Link(LinkArgs),
    /// Manage roles, which determine the members of policy groups such as autogroup:admin
    #[command(subcommand)]
    Role(RoleCommand),
    /// Same as `users role set`
    #[command(hide = true)]
    SetRole(RoleArgs),
}

/// The `users role` commands.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// Set the role of a user; each user has one role
    Set(RoleArgs),
    /// List users with a role other than member
    List,
}

/// Arguments of `users role set`.
#[derive(Debug, Args)]
pub struct RoleArgs {
    /// Name, email address or ID of the user
    user: String,
    /// Role: member, owner, admin, network-admin, it-admin, billing-admin or auditor
    #[arg(required_unless_present = "role_flag")]
    role: Option<String>,
    /// The role, as an alternative to the argument
    #[arg(long = "role", value_name = "ROLE", conflicts_with = "role")]
    role_flag: Option<String>,
    #[command(flatten)]
    secrets: TakeOverArgs,
}

/// Arguments of `users rename`.
#[derive(Debug, Args)]
pub struct RenameArgs {
    /// ID of the user
    #[arg(short, long)]
    identifier: Option<u64>,
    /// Current name of the user
    #[arg(short, long)]
    name: Option<String>,
    /// New name of the user
    #[arg(short = 'r', long, conflicts_with = "old_and_new")]
    new_name: Option<String>,
    /// Current and new name, as an alternative to the flags
    #[arg(num_args = 2, value_names = ["OLD", "NEW"], conflicts_with_all = ["identifier", "name"])]
    old_and_new: Vec<String>,
}

/// Selection of one or more users.
#[derive(Debug, Args)]
pub struct UserArgs {
    /// ID of the user
    #[arg(short, long)]
    identifier: Option<u64>,
    /// Name of the user
    #[arg(short, long)]
    name: Option<String>,
    /// Names, email addresses or IDs of the users
    #[arg(value_name = "USER", conflicts_with_all = ["identifier", "name"])]
    named: Vec<String>,
}

impl UserArgs {
    async fn find(&self, api: &ApiClient) -> anyhow::Result<Vec<UserJson>> {
        match self.named.as_slice() {
            [] => Ok(vec![find(api, self.identifier, self.name.as_deref()).await?]),
            texts => find_all(api, texts).await,
        }
    }
}

impl Target for UserJson {
    fn error_label(&self) -> String {
        label(self)
    }

    fn identity(&self) -> String {
        self.id.to_string()
    }
}

/// Runs a command of this group.
pub async fn run(
    command: UsersCommand,
    spelling: Spelling,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        UsersCommand::Create(args) => create::run(args, context).await,
        UsersCommand::Invite(args) => invite::invite(args, context).await,
        UsersCommand::SetEnd(args) => invite::set_end(args, context).await,
        UsersCommand::List(filter) => list::run(filter, spelling, context).await,
        UsersCommand::Show { users, filter } if users.is_empty() => {
            list::run(filter, spelling, context).await
        }
        UsersCommand::Show { users, .. } => {
            let users = find_all(context.api()?, &users).await?;
            for_each(users, context, async |user, context| show::run(&user, context).await).await
        }
        UsersCommand::Rename(args) => rename(args, context).await,
        UsersCommand::Delete(args) => {
            let users = args.find(context.api()?).await?;
            if users.len() > 1 {
                check_deletions(context.api()?, &users).await?;
            }
            confirm_owners(&users, context).await?;
            let users = caller_last(users, context, async |api, user| {
                Ok(api.preview(DELETE_USER.call([&user.id])).await?)
            })
            .await?;
            for_each(users, context, async |user, context| delete(&user, context).await).await
        }
        UsersCommand::Deleted => deleted::list_users(context).await,
        UsersCommand::Undelete(args) => deleted::restore_users(args, context).await,
        UsersCommand::Suspend { users, secrets } => {
            set_suspended(users, &SUSPEND_USER, secrets, context).await
        }
        UsersCommand::Restore(args) => {
            let result = set_suspended(args, &RESTORE_USER, TakeOverArgs::default(), context).await;
            if result.as_ref().is_err_and(|error| error.to_string().contains("there is no user")) {
                context.out.hint("To restore a deleted user, run `users undelete`.");
            }
            result
        }
        UsersCommand::Offboard(args) => offboard::run(args, context).await,
        UsersCommand::Link(args) => link::run(args, context).await,
        UsersCommand::Role(RoleCommand::Set(args)) | UsersCommand::SetRole(args) => {
            set_role(args, context).await
        }
        UsersCommand::Role(RoleCommand::List) => list_roles(context).await,
    }
}

async fn set_suspended(
    args: UserArgs,
    endpoint: &Endpoint<NoBody, UserResponse, 1>,
    secrets: TakeOverArgs,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let users = args.find(context.api()?).await?;
    if endpoint.route.action == SUSPEND_USER.route.action {
        confirm_owners(&users, context).await?;
    }
    let users = caller_last(users, context, async |api, user| {
        Ok(api.preview(endpoint.call([&user.id])).await?)
    })
    .await?;
    for_each(users, context, async |user, context| {
        let answer = context.api()?.call(endpoint.call([&user.id])).await?;
        let name = label(&user);
        let sentence = match answer.user.suspended_by.as_slice() {
            [] => format!("User {name} is active"),
            sources if sources.iter().any(|source| source == "end-date") => format!(
                "User {name} is suspended by: {}; `users set-end` moves the end date",
                sources.join(", ")
            ),
            sources => format!("User {name} is suspended by: {}", sources.join(", ")),
        };
        secrets
            .finish((&sentence, &answer.user), (&answer.stopped, &answer.warnings), context)
            .await
    })
    .await
}

async fn set_role(args: RoleArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let role = args.role.or(args.role_flag).unwrap_or_default();
    let id = find_id(context.api()?, &args.user).await?;
    let answer = context.api()?.call(SET_USER_ROLE.call([&id, &role])).await?;
    let sentence = format!("User {} has the role {role}", answer.user.name);
    args.secrets
        .finish((&sentence, &answer.user), (&answer.stopped, &answer.warnings), context)
        .await
}

async fn list_roles(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut users = context.api()?.call(LIST_USERS.call([])).await?.users;
    users.retain(|user| user.role.is_some());
    let mut table = Table::new(&["ID", "Username", "Role"]);
    for user in &users {
        let role = or_empty(user.role.as_ref());
        table.row([user.id.to_string(), user.name.clone(), role].map(Into::into));
    }
    context.out.list(&table, &users)
}

async fn rename(args: RenameArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let (user, new) = match args.old_and_new.as_slice() {
        [old, new] => (find_any(context.api()?, old).await?, new.clone()),
        _ => {
            let new = args.new_name.context("no new name given: use --new-name NAME")?;
            (find(context.api()?, args.identifier, args.name.as_deref()).await?, new)
        }
    };
    let call = RENAME_USER.call([&user.id, &new]);
    let renamed = context.api()?.call(call).await?;
    context.warn(&renamed.warnings);
    let sentence = match context.is_headscale() {
        true => "User renamed".to_owned(),
        false => format!("Renamed user {} to {}", user.name, renamed.user.name),
    };
    context.out.result(&sentence, &renamed.user)
}

/// Fails if the replica refuses one of the deletions, so that the command does not stop halfway.
async fn check_deletions(api: &ApiClient, users: &[UserJson]) -> anyhow::Result<()> {
    for user in users {
        if let Err(ClientError::Refused(reason)) = api.preview(DELETE_USER.call([&user.id])).await {
            bail!("no users were deleted, because of {}: {}", label(user), with_remedy(reason));
        }
    }
    Ok(())
}

fn with_remedy(reason: String) -> String {
    if reason.contains("user not empty") {
        format!("{reason}; {OWNS_NODES_REMEDY}")
    } else {
        reason
    }
}

async fn delete(user: &UserJson, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let name = label(user);
    let question = context.wording(
        format!("Delete user {name} and their pre-auth keys?"),
        &format!(
            "Do you want to remove the user {:?} ({}) and any associated preauthkeys?",
            user.name, user.id
        ),
    );
    if !user.suspended_by.is_empty() && context.shows_preview() {
        context.out.hint("Deleting a suspended user is permanent.");
    }
    if !context.confirm(&question, "User not destroyed")? {
        return Ok(());
    }
    let answer = match context.api()?.call(DELETE_USER.call([&user.id])).await {
        Err(ClientError::Refused(reason)) => Err(ClientError::Refused(with_remedy(reason)))?,
        result => result?,
    };
    context.warn(&answer.warnings);
    let sentence = context.wording(format!("Deleted user {name}"), "User destroyed");
    context.out.result(&sentence, &answer)?;
    deleted::offer_user(user.id, &name, context).await
}

/// Returns the user's name. A user from an identity provider may only have an email address or ID.
pub(super) fn label(user: &UserJson) -> String {
    let name =
        [&user.name, &user.email, &user.display_name].into_iter().find(|text| !text.is_empty());
    name.cloned().unwrap_or_else(|| user.id.to_string())
}

/// Looks up all names first, so that a typo changes nothing.
async fn find_all(api: &ApiClient, texts: &[String]) -> anyhow::Result<Vec<UserJson>> {
    let mut users: Vec<UserJson> = Vec::new();
    for text in texts {
        users.push(find_any(api, text).await?);
    }
    Ok(users)
}
