//! The `groups` commands.

use std::collections::BTreeMap;

use clap::Subcommand;
use hydrascale_api_types::UserJson;
use hydrascale_api_types::access::{LIST_ACCESS_REQUESTS, RequestState};
use hydrascale_api_types::policy::GET_POLICY;
use hydrascale_api_types::users::LIST_USERS;
use hydrascale_types::Timestamp;
use serde::Serialize;

use super::users::label;
use crate::args::parse_group;
use crate::client::{ApiClient, ClientError};
use crate::context::Context;
use crate::table::Table;
use crate::targets::Kind;
use crate::time;

pub(super) const GROUPS: Kind<Group> = Kind {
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

#[derive(Serialize)]
pub(super) struct Group {
    pub(super) name: String,
    members: Vec<Member>,
}

#[derive(Serialize)]
struct Member {
    /// Name, email address or provider ID. The policy can name users who do not exist yet.
    user: String,
    source: &'static str,
    until: Option<Timestamp>,
}

impl Group {
    pub(super) fn contains(&self, user: &UserJson) -> bool {
        self.members.iter().any(|member| {
            let name = member.user.trim_end_matches('@');
            !name.is_empty()
                && (name == user.name
                    || name == user.provider_id
                    || name.eq_ignore_ascii_case(&user.email))
        })
    }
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
            table.row([name, "(no members)", "policy", ""].map(Into::into));
        }
        for member in &group.members {
            let until = time::shown(member.until);
            table.row([name, member.user.as_str(), member.source, until.as_str()].map(Into::into));
        }
    }
    context.out.list(&table, &groups)
}

/// Returns all groups, ordered by name.
pub(super) async fn fetch(api: &ApiClient) -> anyhow::Result<Vec<Group>> {
    let mut groups = match api.call(GET_POLICY.call([])).await {
        Err(ClientError::Refused(text)) if text.contains("acl policy not found") => BTreeMap::new(),
        response => of_policy(&response?.policy)?,
    };
    for user in api.call(LIST_USERS.call([])).await?.users {
        for group in &user.groups {
            let member = Member { user: label(&user), source: "identity provider", until: None };
            groups.entry(group.clone()).or_default().push(member);
        }
    }
    for request in api.call(LIST_ACCESS_REQUESTS.call([])).await?.requests {
        if request.state == RequestState::Active {
            let member =
                Member { user: request.user, source: "temporary access", until: request.until };
            groups.entry(request.group).or_default().push(member);
        }
    }
    Ok(groups.into_iter().map(|(name, members)| Group { name, members }).collect())
}

fn of_policy(text: &str) -> anyhow::Result<BTreeMap<String, Vec<Member>>> {
    let policy = hydrascale_policy::to_json(text)?;
    let mut sections = policy.as_object().into_iter().flatten();
    let section = sections.find(|(key, _)| key.eq_ignore_ascii_case("groups"));
    let mut groups = BTreeMap::new();
    for (name, users) in section.and_then(|(_, value)| value.as_object()).into_iter().flatten() {
        let users = users.as_array().into_iter().flatten().filter_map(serde_json::Value::as_str);
        let members =
            users.map(|user| Member { user: user.to_owned(), source: "policy", until: None });
        groups.insert(name.clone(), Vec::from_iter(members));
    }
    Ok(groups)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_member_that_the_policy_names_by_provider_id_is_in_the_group() {
        let user = json!({
            "id": "1", "name": "alice", "createdAt": "2025-06-15T12:00:00Z", "displayName": "",
            "email": "", "providerId": "https://id.test/7", "provider": "oidc", "profilePicUrl": "",
        });
        let user: UserJson = serde_json::from_value(user).unwrap();
        let policy = r#"{"groups": {"group:eng": ["https://id.test/7@"]}}"#;
        let (name, members) = of_policy(policy).unwrap().pop_first().unwrap();
        assert!(Group { name, members }.contains(&user));
    }
}
