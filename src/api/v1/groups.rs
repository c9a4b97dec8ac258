//! Route `GET /group`.

use std::collections::BTreeMap;

use hydrascale_api_types::groups::{
    self as endpoints, GroupJson, GroupMember, GroupUse, GroupsResponse,
};
use hydrascale_api_types::{NoBody, role_name};
use hydrascale_config::OidcConfig;
use hydrascale_policy::explain::{Group, Member, MemberSource, groups, provider_groups};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{State, provider_group};
use hydrascale_types::UserId;

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::ApiResult;
use crate::routes::{Path, Routes};

/// Uses outside the policy, by the name of the group.
type Uses = BTreeMap<String, Vec<GroupUse>>;

pub(crate) fn routes() -> Routes {
    Routes::default().serve(endpoints::LIST_GROUPS, list)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<GroupsResponse> {
    let reads = |area| call.caller().rights().covers(Rights::read(area));
    let has_policy = reads(Area::Policy);
    let reads_dns = reads(Area::Dns);
    let user = call.params()?.id("user")?.map(UserId);
    let input = call.netmap_input().await?;
    let oidc = call.oidc();
    run_blocking(move || {
        let (mut all, mut uses) = match has_policy {
            true => {
                (groups(&input.engine, &input.state), other_uses(&input.state, &oidc, reads_dns))
            }
            false => (provider_groups(&input.state), Uses::new()),
        };
        // The group of a provider exists without members as soon as something names it.
        for name in uses.keys().filter(|name| name.starts_with("group:") && name.contains('@')) {
            all.entry(name.clone()).or_default();
        }
        if user.is_some() {
            all.retain(|_, group| {
                group.members.retain(|member| member.user == user);
                !group.members.is_empty()
            });
        }
        let groups = all.into_iter().map(|(name, group)| render(name, group, &mut uses)).collect();
        GroupsResponse { groups, has_policy }
    })
    .await
}

fn other_uses(state: &State, oidc: &OidcConfig, reads_dns: bool) -> Uses {
    let mut uses = Uses::new();
    let mut add = |group: &str, place: &str, text: String| {
        let found = GroupUse { place: place.to_owned(), line: None, text: Some(text) };
        uses.entry(group.to_owned()).or_default().push(found);
    };
    for group in state.requestable_groups() {
        let name = &group.name;
        add(name, "access requests", "People can request this group.".to_owned());
        for (parties, verb) in
            [(&group.requesters, "can request"), (&group.approvers, "approve requests for")]
        {
            for party in parties {
                add(party, "access requests", format!("Members {verb} {name}."));
            }
        }
    }
    for profile in state.dns_profiles().iter().filter(|_| reads_dns) {
        add(&profile.target, "DNS profiles", "Members have their own DNS settings.".to_owned());
    }
    for provider in &oidc.providers {
        let full_name = |group: &str| format!("group:{}", provider_group(group, &provider.name));
        for group in &provider.allowed_groups {
            add(&full_name(group), "single sign-on", "Members are allowed to log in.".to_owned());
        }
        for (role, names) in &provider.roles {
            for group in names {
                add(
                    &full_name(group),
                    "single sign-on",
                    format!("Members get the {} role.", role_name(*role)),
                );
            }
        }
    }
    uses
}

fn render(name: String, group: Group, others: &mut Uses) -> GroupJson {
    let in_policy = group.uses.into_iter().map(|(line, section)| GroupUse {
        place: section.to_owned(),
        line: Some(line),
        text: None,
    });
    GroupJson {
        line: group.line,
        members: group.members.into_iter().map(member).collect(),
        uses: in_policy.chain(others.remove(&name).unwrap_or_default()).collect(),
        tags: group.tags,
        name,
    }
}

fn member(Member { name, user, source }: Member) -> GroupMember {
    let (source, until) = match source {
        MemberSource::Policy => ("policy", None),
        MemberSource::Provider => ("identity provider", None),
        MemberSource::Request(end) => ("temporary access", Some(end)),
    };
    GroupMember { user: name, id: user.map(|id| id.to_string()), source: source.to_owned(), until }
}
