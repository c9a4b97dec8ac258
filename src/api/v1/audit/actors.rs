//! Route `GET /audit/actor`.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_api_types::NoBody;
use hydrascale_api_types::audit::{ActorsResponse, AuditActor};
use hydrascale_state::State;
use hydrascale_types::UserId;

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::Path;
use crate::v1::actor::{account_in, accounts_of, comparable, user_of};

/// Maximum number of actors in a response; a search finds the others.
const ACTORS_MAX: usize = 200;

pub(super) async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ActorsResponse> {
    let state = call.state();
    let part = call.params()?.text("search").unwrap_or_default().trim().to_lowercase();
    run_blocking(move || {
        let has_part = |found: &AuditActor| {
            [&found.actor, &found.description]
                .iter()
                .any(|text| text.to_lowercase().contains(&part))
        };
        ActorsResponse { actors: all(&state).filter(has_part).take(ACTORS_MAX).collect() }
    })
    .await
}

fn all(state: &State) -> impl Iterator<Item = AuditActor> {
    let by_account = BTreeMap::from_iter(
        state
            .users()
            .flat_map(|user| accounts_of(user).map(|account| (comparable(account), user.id.0))),
    );
    let mut people = BTreeMap::new();
    let mut others = BTreeSet::new();
    for entry in state.audit_log().after(0).filter_map(|row| row.entry.as_ref()) {
        let actor = entry.actor.as_str();
        if let Some(id) =
            user_of(actor).or_else(|| by_account.get(&comparable(account_in(actor)?)).copied())
        {
            people.insert(id, actor);
        } else if !actor.is_empty() {
            others.insert(actor);
        }
    }
    let mut named =
        Vec::from_iter(people.into_iter().map(|(id, actor)| person(state, id, actor, &others)));
    named.sort_by(|one, other| one.actor.cmp(&other.actor));
    let plain = |actor: &str| AuditActor { actor: actor.to_owned(), description: String::new() };
    named.into_iter().chain(others.into_iter().map(plain))
}

/// Describes a user. `recorded` is their last name in the log, which outlasts the user.
fn person(state: &State, id: u64, recorded: &str, others: &BTreeSet<&str>) -> AuditActor {
    let Some(user) = state.user(UserId(id)) else {
        let name = recorded.split_once(" (").map_or("", |(_, name)| name.trim_end_matches(')'));
        return AuditActor {
            actor: format!("user:{id}"),
            description: format!("{name} (deleted)"),
        };
    };
    let is_unique = state.users_by_name(&user.name).count() == 1
        && user.name.starts_with(char::is_alphabetic)
        && !others.contains(user.name.as_str());
    AuditActor {
        actor: if is_unique { user.name.clone() } else { format!("user:{id}") },
        description: format!("{} {}", user.name, user.email).trim().to_owned(),
    }
}
