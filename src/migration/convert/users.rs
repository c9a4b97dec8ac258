//! Users.

use std::collections::BTreeSet;

use hydrascale_api_types::migration::document::{Document, User};
use hydrascale_api_types::migration::report::{Kind, Report};
use hydrascale_state::storable_text;

use super::rows::convert_rows;
use crate::tables::Tables;

pub(super) fn users(tables: &Tables, report: &mut Report) -> Vec<User> {
    let rows = tables.rows("users");
    let all_names: BTreeSet<&str> = rows.iter().map(|row| row.text("name")).collect();
    let mut local_names = BTreeSet::new();
    let mut identities = BTreeSet::new();
    convert_rows(rows, Kind::Users, report, |row, subject, report| {
        // A shortened name or address could refer to another user in the policy.
        let mut whole = |column| {
            let text = row.text(column);
            if storable_text(text) == text {
                return text.to_owned();
            }
            report.note(
                subject,
                format!("{column} is too long or has invalid characters"),
                "value dropped",
            );
            String::new()
        };
        let mut user = User {
            id: row.id()?,
            name: whole("name"),
            email: whole("email"),
            picture_url: whole("profile_pic_url"),
            display_name: storable_text(row.text("display_name")),
            provider_id: row.text("provider_identifier").to_owned(),
            created_at: row.created_at(),
        };
        if user.provider_id.trim_matches('/').is_empty() {
            user.provider_id.clear();
        } else if !identities.insert(user.provider_id.clone()) {
            report.note(
                subject,
                "an older user has the same identity at the provider",
                "imported as a local user",
            );
            user.provider_id.clear();
        }
        if user.provider_id.is_empty()
            && (user.name.is_empty() || !local_names.insert(user.name.clone()))
        {
            let base = if user.name.is_empty() { "user" } else { &user.name };
            let mut name = format!("{base}-{}", user.id);
            while all_names.contains(name.as_str()) {
                name.push('_');
            }
            report.note(
                subject,
                "the name is empty or belongs to an older user",
                format!("renamed to {name}"),
            );
            user.name = name;
        }
        Ok(user)
    })
}

/// Reports users of single sign-on from before 0.24, of whom headscale stored only a name.
pub(super) fn note_unlinked(document: &Document, report: &mut Report) {
    let nodes = document.nodes.iter().filter(|node| node.register_method == "oidc");
    let owners: BTreeSet<u64> = nodes.filter_map(|node| node.user_id).collect();
    for user in &document.users {
        if user.provider_id.is_empty() && owners.contains(&user.id) {
            report.note(
                &format!("user {} ({})", user.id, user.name),
                "used single sign-on, but the identity at the provider is not stored",
                "imported as a local user; the next sign-on creates another user, see `nodes move`",
            );
        }
    }
}
