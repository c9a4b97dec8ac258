//! The `users` commands.

use anyhow::{Context as _, bail};
use clap::{Args, Subcommand};
use serde_json::json;

use super::args::Spelling;
use super::client::{ApiClient, escape};
use super::context::Context;
use super::table::Table;
use super::time;
use super::value::Value;

#[derive(Debug, Subcommand)]
pub(super) enum UsersCommand {
    /// Create a user
    #[command(visible_aliases = ["c", "new"])]
    Create(CreateArgs),
    /// List users
    #[command(visible_aliases = ["ls", "show"])]
    List(FilterArgs),
    /// Rename a user
    #[command(visible_alias = "mv")]
    Rename(RenameArgs),
    /// Delete a user who owns no nodes
    #[command(visible_alias = "delete")]
    Destroy(UserArgs),
    /// Cut off all nodes of a user, and refuse the user's logins and pre-auth keys
    Suspend(UserArgs),
    /// Undo `users suspend`
    Restore(UserArgs),
    /// Manage roles, which determine the members of policy groups such as autogroup:admin
    #[command(subcommand, visible_alias = "roles")]
    Role(RoleCommand),
}

#[derive(Debug, Subcommand)]
pub(super) enum RoleCommand {
    /// Set the role of a user; each user has one role
    Set {
        /// Name or id of the user
        #[arg(value_name = "USER")]
        user: String,
        /// Role: member, owner, admin, network-admin, it-admin, billing-admin or auditor
        #[arg(value_name = "ROLE")]
        role: String,
    },
    /// List users with a role other than member
    #[command(visible_alias = "ls")]
    List,
}

#[derive(Debug, Args)]
pub(super) struct CreateArgs {
    /// Name of the user
    name: String,
    /// Display name of the user
    #[arg(short, long, default_value = "")]
    display_name: String,
    /// Email address of the user
    #[arg(short, long, default_value = "")]
    email: String,
    /// URL of the user's profile picture
    #[arg(short, long, default_value = "")]
    picture_url: String,
}

#[derive(Debug, Args)]
pub(super) struct FilterArgs {
    /// Show only the user with this id
    #[arg(short, long)]
    identifier: Option<u64>,
    /// Show only the user with this name
    #[arg(short, long)]
    name: Option<String>,
    /// Show only users with this email address
    #[arg(short, long)]
    email: Option<String>,
}

#[derive(Debug, Args)]
pub(super) struct RenameArgs {
    /// Id of the user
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

#[derive(Debug, Args)]
pub(super) struct UserArgs {
    /// Id of the user
    #[arg(short, long)]
    identifier: Option<u64>,
    /// Name of the user
    #[arg(short, long)]
    name: Option<String>,
    /// Name or email address of the user, as an alternative to the flags
    #[arg(value_name = "NAME", conflicts_with_all = ["identifier", "name"])]
    named: Option<String>,
}

pub(super) async fn run(
    command: UsersCommand,
    spelling: Spelling,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    match command {
        UsersCommand::Create(args) => create(args, context).await,
        UsersCommand::List(filter) => list(filter, spelling, context).await,
        UsersCommand::Rename(args) => rename(args, context).await,
        UsersCommand::Destroy(args) => destroy(args, context).await,
        UsersCommand::Suspend(args) => set_suspended(args, "suspend", context).await,
        UsersCommand::Restore(args) => set_suspended(args, "restore", context).await,
        UsersCommand::Role(RoleCommand::Set { user, role }) => {
            set_role(&user, &role, context).await
        }
        UsersCommand::Role(RoleCommand::List) => list_roles(context).await,
    }
}

async fn set_suspended(
    args: UserArgs,
    action: &str,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let name = args.named.as_deref().or(args.name.as_deref());
    let user = find(context.api()?, args.identifier, name).await?;
    let path = format!("/user/{}/{action}", user.text("id"));
    let answer = context.api()?.post(&path, json!({})).await?;
    let sentence = match answer.get("user").texts("suspendedBy").as_slice() {
        [] => "User restored".to_owned(),
        sources => format!("User is suspended by: {}", sources.join(", ")),
    };
    context.out.result(&sentence, answer.get("user"))
}

async fn set_role(user: &str, role: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let id = find_id(context.api()?, user).await?;
    let path = format!("/user/{}/role/{}", escape(&id), escape(role));
    let answer = context.api()?.post(&path, json!({})).await?;
    context.out.result("Role set", answer.get("user"))
}

async fn list_roles(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let answer = context.api()?.get("/user").await?;
    let users = answer.get("users").items().iter();
    let users: Vec<Value> = users
        .filter(|user| !user.text("role").is_empty())
        .cloned()
        .collect();
    let mut table = Table::new(&["ID", "Username", "Role"]);
    for user in &users {
        table.row(["id", "name", "role"].map(|name| user.text(name).into()));
    }
    context.out.list(&table, &Value::List(users))
}

async fn create(args: CreateArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let body = json!({
        "name": args.name, "displayName": args.display_name, "email": args.email,
        "pictureUrl": args.picture_url,
    });
    let made = context.api()?.post("/user", body).await?;
    context.out.result("User created", made.get("user"))
}

async fn list(
    filter: FilterArgs,
    spelling: Spelling,
    context: &mut Context<'_, '_>,
) -> anyhow::Result<()> {
    let query = match (
        filter.identifier.filter(|id| *id != 0),
        &filter.name,
        &filter.email,
    ) {
        (Some(id), _, _) => format!("?id={id}"),
        (None, Some(name), _) => format!("?name={}", escape(name)),
        (None, None, Some(email)) => format!("?email={}", escape(email)),
        (None, None, None) => String::new(),
    };
    let answer = context.api()?.get(&format!("/user{query}")).await?;
    let users = answer.get("users");
    let (header, members): (&[&str], &[&str]) = match spelling {
        Spelling::Current => (
            &["ID", "Name", "Username", "Email", "Created"],
            &["id", "displayName", "name", "email"],
        ),
        Spelling::Old => (&["ID", "Name", "Created"], &["id", "name"]),
    };
    let mut table = Table::new(header);
    for user in users.items() {
        let texts = members.iter().map(|name| user.text(name).into());
        table.row(texts.chain([time::shown(user, "createdAt").into()]));
    }
    for (name, member) in [("Groups", "groups"), ("Suspended by", "suspendedBy")] {
        table.optional_column(name, users.items(), |user| user.texts(member).join("\n"));
    }
    table.optional_column("Reason", users.items(), |user| {
        user.text("suspensionReason")
    });
    context.out.list(&table, users)
}

async fn rename(args: RenameArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let (old, new) = match args.old_and_new.as_slice() {
        [old, new] => (Some(old.as_str()), new.clone()),
        _ => {
            let new = args
                .new_name
                .context("no new name given: use --new-name NAME")?;
            (args.name.as_deref(), new)
        }
    };
    let user = find(context.api()?, args.identifier, old).await?;
    let path = format!("/user/{}/rename/{}", user.text("id"), escape(&new));
    let renamed = context.api()?.post(&path, json!({})).await?;
    context.warn(&renamed);
    context.out.result("User renamed", renamed.get("user"))
}

async fn destroy(args: UserArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let name = args.named.as_deref().or(args.name.as_deref());
    let user = find(context.api()?, args.identifier, name).await?;
    let question = format!(
        "Do you want to remove the user {:?} ({}) and any associated preauthkeys?",
        user.text("name"),
        user.text("id")
    );
    if !context.confirm(&question, "User not destroyed")? {
        return Ok(());
    }
    let answer = context
        .api()?
        .delete(&format!("/user/{}", user.text("id")))
        .await?;
    context.warn(&answer);
    context.out.result("User destroyed", &answer)
}

/// Finds the one user with an id, a name or else an email address. If both an id and a name are
/// given, the user must have both.
pub(super) async fn find(
    api: &ApiClient,
    id: Option<u64>,
    name: Option<&str>,
) -> anyhow::Result<Value> {
    // The API ignores empty filters, and would return all users.
    let (id, name) = (id.filter(|id| *id != 0), name.filter(|it| !it.is_empty()));
    let (query, what) = match (id, name) {
        (Some(id), _) => (format!("id={id}"), format!("id {id}")),
        (None, Some(name)) => (format!("name={}", escape(name)), format!("name {name:?}")),
        (None, None) => bail!("no user given: use --name NAME or --identifier ID"),
    };
    let mut answer = api.get(&format!("/user?{query}")).await?;
    if let (None, Some(email), []) = (id, name, answer.get("users").items())
        && email.contains('@')
    {
        answer = api.get(&format!("/user?email={}", escape(email))).await?;
    }
    match answer.get("users").items() {
        [user] if id.is_some() && name.is_some_and(|name| name != user.text("name")) => bail!(
            "the user with {what} has the name {:?}: use only one of --identifier and --name",
            user.text("name")
        ),
        [user] => Ok(user.clone()),
        [] => bail!("there is no user with {what}"),
        several => bail!("{} users have {what}: use --identifier", several.len()),
    }
}

/// Returns the id of a user that is specified by id or by name: scripts pass either.
pub(super) async fn find_id(api: &ApiClient, text: &str) -> anyhow::Result<String> {
    if text.parse::<u64>().is_ok() {
        return Ok(text.to_owned());
    }
    Ok(find(api, None, Some(text)).await?.text("id"))
}
