//! The `groups` commands.

use anyhow::ensure;
use clap::Subcommand;
use hydrascale_api_types::UserJson;
use hydrascale_api_types::groups::{GroupJson, LIST_GROUPS};

use crate::args::parse_group;
use crate::client::ApiClient;
use crate::context::Context;
use crate::table::Table;
use crate::targets::Kind;
use crate::time;

pub(super) const GROUPS: Kind<GroupJson> = Kind {
    noun: "group",
    command: "groups",
    has_id: |group, text| group.name == text,
    name: |_| "",
};

/// The `groups` commands.
#[derive(Debug, Subcommand)]
pub enum GroupsCommand {
    /// List groups and their members
    ///
    /// Members come from the policy, the identity provider or temporary access. To change a group
    /// in the policy, run `policy edit`.
    List {
        /// Show only these groups
        #[arg(value_name = "GROUP", value_parser = parse_group)]
        names: Vec<String>,
    },
}

/// Returns true if rules for the group apply to the user.
pub(super) fn contains(group: &GroupJson, user: &UserJson) -> bool {
    group.members.iter().any(|member| member.id == Some(user.id.to_string()))
}

/// Runs a command of this group.
pub async fn run(command: GroupsCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let GroupsCommand::List { names } = command;
    let mut groups = fetch(context.api()?).await?;
    GROUPS.retain(&mut groups, &names)?;
    let mut table = Table::new(&["Group", "Member", "Source", "Until"]);
    for group in &groups {
        let name = group.name.as_str();
        if group.members.is_empty() {
            let source = if group.line.is_some() { "policy" } else { "identity provider" };
            table.row([name, "(no members)", source, ""].map(Into::into));
        }
        for member in &group.members {
            let note = if member.id.is_some() { "" } else { " (matches no single user)" };
            let user = format!("{}{note}", member.user);
            table.row([name, &user, &member.source, &time::shown(member.until)].map(Into::into));
        }
    }
    context.out.list(&table, &groups)
}

/// Returns all groups, ordered by name.
pub(super) async fn fetch(api: &ApiClient) -> anyhow::Result<Vec<GroupJson>> {
    let response = api.call(LIST_GROUPS.call([])).await?;
    ensure!(response.has_policy, "listing groups needs the permission policy_file:read");
    Ok(response.groups)
}
