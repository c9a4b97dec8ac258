//! The `users show` command.

use hydrascale_api_types::UserJson;
use hydrascale_api_types::nodes::LIST_NODES;

use crate::commands::groups;
use crate::commands::nodes::{Section, if_allowed};
use crate::context::Context;
use crate::time;

pub(super) async fn run(user: &UserJson, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let mut section = Section::default();
    section.add("Name", [&user.name]);
    section.add("Display name", [&user.display_name]);
    section.add("Email", [&user.email]);
    section.add("ID", [user.id]);
    section.add(
        "Role",
        [user
            .role
            .as_deref()
            .unwrap_or_else(|| if user.guest.is_some() { "guest" } else { "member" })],
    );
    section.add("Status", [if user.suspended_by.is_empty() { "active" } else { "suspended" }]);
    section.add("Suspended by", &user.suspended_by);
    section.add("Reason", &user.suspension_reason);
    section.add("Access until", user.ends_at.map(time::shown));
    section.add("Invited by", user.guest.iter().map(|guest| &guest.inviter));
    section.add(
        "Link valid until",
        user.guest.as_ref().and_then(|guest| guest.invited_until).map(time::shown),
    );
    section.add("Provider account", [&user.provider_id]);
    section.add("Pending link to", [&user.awaited_issuer]);
    section.add("Created", [time::shown(user.created_at)]);
    let api = context.api()?;
    match groups::fetch(api).await {
        Ok(all) => {
            let own = all.iter().filter(|group| groups::contains(group, user));
            section.add("Groups", own.map(|group| &group.name));
        }
        Err(error) => section.add("Groups", [format!("unknown: {error:#}")]),
    }
    let listed = if_allowed(api, LIST_NODES.call([]).query("userId", user.id)).await?;
    let nodes = listed.into_iter().flat_map(|response| response.nodes).filter(|node| {
        node.tags.is_empty() && node.user.as_ref().is_some_and(|owner| owner.id == user.id)
    });
    section.add("Nodes", nodes.map(|node| node.given_name));
    context.out.text_or(&section.0, user)
}
