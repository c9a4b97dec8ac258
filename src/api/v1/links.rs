//! Route `/user/link`, which joins users to their accounts at another identity provider.

use std::collections::BTreeMap;

use hydrascale_api_types::UserJson;
use hydrascale_api_types::users::{LinkJson, LinkRequest, LinkResponse};
use hydrascale_config::OidcConfig;
use hydrascale_proto::state::v1::{LinkUsers, UserLink};
use hydrascale_state::rights::Rights;
use hydrascale_state::{Authority, LINKS_MAX, State, User, UserRole, provider_id};
use hydrascale_types::{Timestamp, UserId};

use crate::blocking::run_blocking;
use crate::body::parse_id;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::Path;

pub(crate) async fn link(mut call: Call, _: Path<0>, body: LinkRequest) -> ApiResult<LinkResponse> {
    let state = call.state();
    let issuer = issuer(&call.oidc(), &body)?;
    if body.preview {
        call = Box::pin(call.on_copy()).await.0;
    }
    call.caller().require(Rights::ALL, "user.link")?;
    let target = match body.cancel {
        true => "cancel pending links".to_owned(),
        false => format!("to {issuer}"),
    };
    let own = call.caller().authority.user();
    let own_account = own.and_then(|id| state.user(id)).map(|user| user.provider_id.clone());
    let now = call.now();
    let authority = call.caller().authority.clone();
    let plan = run_blocking(move || plan(&state, &authority, &body, &issuer, now)).await??;
    let (links, shown): (Vec<_>, Vec<_>) = plan.into_iter().unzip();
    let mut links = Vec::from_iter(links.into_iter().flatten());
    // The caller's own link ends the caller's session.
    links.sort_by_key(|link| {
        (Some(UserId(link.user_id)) == own, own_account.as_ref() == Some(&link.provider_id))
    });
    for links in links.chunks(LINKS_MAX).map(<[_]>::to_vec) {
        call.set_target(format!("{} users {target}", links.len()));
        call.propose(LinkUsers { links }).await?;
    }
    Ok(LinkResponse { links: shown })
}

/// Returns the issuer of the new accounts; empty for a cancellation.
fn issuer(oidc: &OidcConfig, body: &LinkRequest) -> ApiResult<String> {
    let is_named = |name: &String| body.provider.as_ref().is_none_or(|provider| provider == name);
    let old = body.from_issuer.as_deref().map(|issuer| issuer.trim_end_matches('/'));
    let found = oidc
        .providers
        .iter()
        .filter(|provider| is_named(&provider.name) && Some(&*provider.issuer) != old);
    match Vec::from_iter(found).as_slice() {
        _ if body.cancel => Ok(String::new()),
        [provider] => Ok(provider.issuer.clone()),
        [] => Err("the provider for the new accounts is not configured: see `oidc show`"),
        _ => Err("several providers are configured: name the one with the new accounts"),
    }
    .map_err(|detail| ApiError::bad_request(detail).at("body.provider"))
}

fn selected<'a>(state: &'a State, body: &LinkRequest) -> ApiResult<Vec<&'a User>> {
    let all = state.users().map(AsRef::as_ref);
    let found: Vec<&User> = match (&body.user, &body.from_issuer, body.local, &body.subject) {
        (Some(id), None, false, _) => {
            let id = UserId(parse_id(id.as_str(), "body.user")?);
            all.filter(|user| user.id == id).collect()
        }
        (None, Some(issuer), false, None) => {
            all.filter(|user| user.issuer() == Some(issuer.trim_end_matches('/'))).collect()
        }
        (None, None, true, None) => all.filter(|user| user.provider.is_empty()).collect(),
        _ => {
            let detail = "set one of user, fromIssuer and local; a subject needs a user";
            return Err(ApiError::bad_request(detail));
        }
    };
    match found.is_empty() {
        true => Err(ApiError::not_found(
            "no user matches: `oidc show` lists the issuers that have users",
        )),
        false => Ok(found),
    }
}

/// Users by an e-mail address in lower case.
type ByEmail<'a> = BTreeMap<String, Vec<&'a User>>;

fn by_email<'a>(users: impl Iterator<Item = &'a User>) -> ByEmail<'a> {
    let mut found = ByEmail::new();
    for user in users {
        if let Some(email) = user.address() {
            found.entry(email.to_ascii_lowercase()).or_default().push(user);
        }
    }
    found
}

/// Returns the link of each selected user, unless it is skipped, and its description.
fn plan(
    state: &State,
    authority: &Authority,
    body: &LinkRequest,
    issuer: &str,
    now: Timestamp,
) -> ApiResult<Vec<(Option<UserLink>, LinkJson)>> {
    let users = state.users().map(AsRef::as_ref);
    let (new, others): (Vec<&User>, Vec<&User>) =
        users.partition(|user| user.issuer() == Some(issuer));
    let planner = Planner {
        accounts: by_email(new.into_iter()),
        others: by_email(others.into_iter().filter(|user| !user.email.is_empty())),
        state,
        body,
        issuer,
        now,
    };
    let entry = |user: &User| {
        let planned = match authority.covers_role(user.role) {
            true => planner.link(user),
            false => Err("the user has a higher role than you".to_owned()),
        };
        let json = LinkJson {
            user: UserJson::new(user),
            nodes: state.nodes_by_user(user.id).count() as u64,
            skipped: planned.is_err(),
            effect: planned.as_ref().map_or_else(String::clone, |link| planner.effect(user, link)),
        };
        (planned.ok(), json)
    };
    Ok(selected(state, body)?.into_iter().map(entry).collect())
}

struct Planner<'a> {
    state: &'a State,
    body: &'a LinkRequest,
    issuer: &'a str,
    now: Timestamp,
    /// Users who have an account of the issuer.
    accounts: ByEmail<'a>,
    others: ByEmail<'a>,
}

impl Planner<'_> {
    fn link(&self, user: &User) -> Result<UserLink, String> {
        let mut link = UserLink { user_id: user.id.0, ..UserLink::default() };
        if self.body.cancel {
            let waits = !user.awaited_issuer.is_empty();
            return waits.then_some(link).ok_or_else(|| "the user has no pending link".to_owned());
        }
        match self.account(user)? {
            Some(account) => link.provider_id = account,
            None => self.issuer.clone_into(&mut link.issuer),
        }
        self.state.check_link(user, &link).map_err(|refusal| refusal.message)?;
        Ok(link)
    }

    /// Returns the account of a user, if it is known before its next login.
    fn account(&self, user: &User) -> Result<Option<String>, String> {
        if let Some(subject) = &self.body.subject {
            return Ok(Some(provider_id(self.issuer, subject)));
        }
        let email = user.email.to_ascii_lowercase();
        let mut accounts = self.accounts.get(&email).cloned().unwrap_or_default();
        accounts.retain(|account| account.id != user.id);
        let is_shared = self.others.get(&email).is_some_and(|users| users.len() > 1);
        // Anybody can choose a name, so it only suggests the account.
        let mut by_name = self
            .state
            .users()
            .filter(|other| !other.claimed_name.is_empty())
            .filter(|other| other.claimed_name.eq_ignore_ascii_case(&user.name));
        let namesake = (accounts.is_empty() && email.is_empty())
            .then(|| by_name.find(|other| other.issuer() == Some(self.issuer)));
        match (accounts.as_slice(), namesake.flatten()) {
            ([account], _) if !is_shared => Ok(Some(account.provider_id.clone())),
            ([], _) if user.issuer() == Some(self.issuer) => {
                Err("the user already has an account at this provider".to_owned())
            }
            ([], Some(other)) => {
                let subject = other.provider_id.rsplit('/').next().unwrap_or_default();
                Err(format!(
                    "the user has no e-mail address; if {} is the same person, link with the subject {subject}",
                    other.audit_name()
                ))
            }
            ([], None) if email.is_empty() => {
                Err("the user has no e-mail address: name the account by its subject".to_owned())
            }
            ([], None) if !is_shared => Ok(None),
            _ => Err("several users have this e-mail address: name the account by its subject"
                .to_owned()),
        }
    }

    fn effect(&self, user: &User, link: &UserLink) -> String {
        let holder = self.state.user_by_provider_id(&link.provider_id);
        let effect = match holder.filter(|holder| holder.id != user.id) {
            _ if self.body.cancel => return "is no longer waiting to be linked".to_owned(),
            _ if link.provider_id.is_empty() => {
                format!("will be linked to the account with {} at its first login", user.email)
            }
            Some(holder) => {
                let nodes = self.state.nodes_by_user(holder.id).count();
                format!(
                    "takes over the account and {nodes} node{} of {}, which is deleted",
                    if nodes == 1 { "" } else { "s" },
                    holder.audit_name()
                )
            }
            None => format!("is linked to the account {}", link.provider_id),
        };
        let effect = match self.state.keys_acting_as(user.id, self.now).len() {
            0 => effect,
            count => format!("{effect}; its sessions and keys are revoked ({count})"),
        };
        let nodes = self.state.nodes_by_user(user.id);
        let foreign =
            nodes.filter(|node| !Authority::givers_cover(self.state, node, UserRole::Admin));
        let effect = match foreign.count() {
            0 => effect,
            count => format!(
                "{effect}; nodes that others added need approval if the user gets a higher role \
                 ({count})"
            ),
        };
        match user.is_suspended() && !user.is_signed_out() {
            true => format!("{effect}; stays suspended until an administrator lifts that"),
            false => effect,
        }
    }
}
