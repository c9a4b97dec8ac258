//! Routes under `/tailnet`, with which operators administer additional tailnets.

use std::collections::BTreeMap;
use std::sync::Arc;

use data_encoding::HEXLOWER;
use hydrascale_api_types::tailnets::{
    self as endpoints, NewTailnet, ProviderResponse, ProviderRules, ReservedNameList,
    ReservedTailnetName, TailnetChange, TailnetJson, TailnetList,
};
use hydrascale_api_types::{Empty, NoBody, ROLES, role_name};
use hydrascale_cluster::{
    alarm_findings, inventory_warnings, key_scopes_warning, review_warnings, storage_warning,
};
use hydrascale_net::tailnet_path::tailnet_url;
use hydrascale_proto::state::v1::{
    self as pb, QuotaValue, ScimRole, TailnetEntry, TailnetProvider,
};
use hydrascale_state::{
    FIRST_TAILNET_NAME, Part, QUOTAS, State, is_in_domain, normal_domain, removal_time,
};
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{TailnetId, Timestamp};
use reqwest::Url;

use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

/// Returns the default base domain of a tailnet. `internal` is reserved for private use.
pub(crate) fn default_domain(name: &str) -> String {
    format!("{name}.ts.internal")
}

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_TAILNETS, list)
        .serve(endpoints::CREATE_TAILNET, create)
        .serve(endpoints::GET_TAILNET, get)
        .serve(endpoints::UPDATE_TAILNET, update)
        .serve(endpoints::DELETE_TAILNET, delete)
        .serve(endpoints::SET_TAILNET_PROVIDER, set_provider)
        .serve(endpoints::DELETE_TAILNET_PROVIDER, delete_provider)
        .serve(endpoints::LIST_RESERVED_NAMES, list_reserved_names)
        .serve(endpoints::RELEASE_TAILNET_NAME, release_name)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<TailnetList> {
    let describe_all =
        move || Vec::from_iter(call.tailnets().iter().map(|tailnet| describe(&call, tailnet)));
    let tailnets = run_blocking(describe_all).await?;
    Ok(TailnetList { tailnets })
}

async fn get(call: Call, [name]: Path<1>, _: NoBody) -> ApiResult<TailnetJson> {
    Ok(describe(&call, &*find(&call.tailnets(), &name)?))
}

async fn create(mut call: Call, _: Path<0>, body: NewTailnet) -> ApiResult<TailnetJson> {
    let state = create_tailnet(&mut call, body).await?;
    Ok(describe(&call, &state))
}

/// Creates a tailnet, and returns its state.
pub(crate) async fn create_tailnet(call: &mut Call, body: NewTailnet) -> ApiResult<Arc<State>> {
    let base_domain = match body.base_domain.as_str() {
        "" => default_domain(&body.name),
        given => normal_domain(given),
    };
    let url = Url::parse(call.server_url()).ok();
    if let Some(host) =
        url.as_ref().and_then(Url::host_str).filter(|host| is_in_domain(host, &base_domain))
    {
        let detail = format!(
            "the base domain includes this server's hostname, {host}, so nodes could not resolve \
             it: choose another domain"
        );
        return Err(ApiError::bad_request(detail).at("body.baseDomain"));
    }
    let op = pb::CreateTailnet {
        quotas: quota_values(&body.quotas)?,
        name: body.name,
        display_name: body.display_name,
        base_domain,
        ipv4_prefix: body.ipv4_prefix,
        ipv6_prefix: body.ipv6_prefix,
    };
    call.set_target(format!("tailnet {:.63}", op.name));
    let id = call.propose(op).await?.id;
    find(&call.tailnets(), &id.to_string())
}

async fn update(mut call: Call, [name]: Path<1>, body: TailnetChange) -> ApiResult<TailnetJson> {
    if body.certificates == Some(true) && !call.streams().config().dns.certificates {
        let detail = "certificates need dns.certificates.provider in the configuration";
        return Err(ApiError::bad_request(detail).at("body.certificates"));
    }
    let op = pb::UpdateTailnet {
        id: find_additional(&mut call, &name)?.id,
        quotas: quota_values(&body.quotas)?,
        name: body.name,
        display_name: body.display_name,
        suspended: body.suspended,
        undelete: body.undelete,
        certificates: body.certificates,
        funnel: body.funnel_addresses.map(|addresses| pb::FunnelAddresses { addresses }),
        ..pb::UpdateTailnet::default()
    };
    change(&call, op).await
}

async fn delete(mut call: Call, [name]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let id = find_additional(&mut call, &name)?.id;
    let force = call.params()?.flag("now")?;
    call.propose(pb::DeleteTailnet { id, force }).await?;
    Ok(Empty {})
}

async fn list_reserved_names(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ReservedNameList> {
    let state = call.state();
    let names = state.reserved_tailnet_names().map(|row| ReservedTailnetName {
        name: row.name.clone(),
        tailnet_id: row.tailnet_id.to_string(),
        reserved_at: Timestamp::from_unix_ms(row.reserved_at_ms),
    });
    Ok(ReservedNameList { names: names.collect() })
}

async fn release_name(mut call: Call, [name]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    call.set_target(format!("tailnet name {name:.63}"));
    call.propose(pb::ReleaseTailnetName { name }).await?;
    Ok(Empty {})
}

async fn set_provider(
    mut call: Call,
    [name, provider]: Path<2>,
    rules: ProviderRules,
) -> ApiResult<ProviderResponse> {
    let entry = find_additional(&mut call, &name)?;
    let oidc = call.oidc();
    let known = Vec::from_iter(oidc.providers.iter().map(|configured| configured.name.as_str()));
    let Some(config) = oidc.providers.iter().find(|configured| configured.name == provider) else {
        let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
        let detail =
            format!("the configuration has no identity provider {provider:.64}; it has: {known}");
        return Err(ApiError::not_found(detail));
    };
    let old = entry.providers.iter().find(|stored| stored.name == provider);
    let old_hash = old
        .map(|stored| stored.scim_token_hash.clone())
        .filter(|hash| rules.scim && !hash.is_empty());
    let scim_token =
        (rules.scim && old_hash.is_none()).then(|| HEXLOWER.encode(&rand::random::<[u8; 32]>()));
    let new_hash =
        scim_token.as_ref().map(|token| blake3::hash(token.as_bytes()).as_bytes().to_vec().into());
    let mut new = TailnetProvider {
        name: provider,
        roles: role_values(&rules.roles)?,
        allowed_domains: rules.allowed_domains,
        allowed_users: rules.allowed_users,
        allowed_groups: rules.allowed_groups,
        scim_token_hash: old_hash.or(new_hash).unwrap_or_default(),
    };
    config.tidy_rules(&mut new).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let op =
        pb::UpdateTailnet { id: entry.id, put_provider: Some(new), ..pb::UpdateTailnet::default() };
    let tailnet = change(&call, op).await?;
    Ok(ProviderResponse { tailnet, scim_token })
}

async fn delete_provider(mut call: Call, [name, provider]: Path<2>, _: NoBody) -> ApiResult<Empty> {
    let entry = find_additional(&mut call, &name)?;
    if entry.providers.iter().all(|stored| stored.name != provider) {
        return Err(ApiError::not_found(format!(
            "the tailnet has no identity provider {provider:.64}"
        )));
    }
    let op = pb::UpdateTailnet {
        id: entry.id,
        delete_provider: Some(provider),
        ..pb::UpdateTailnet::default()
    };
    change(&call, op).await.map(|_| Empty {})
}

async fn change(call: &Call, op: pb::UpdateTailnet) -> ApiResult<TailnetJson> {
    let id = call.propose(op).await?.id;
    Ok(describe(call, &*find(&call.tailnets(), &id.to_string())?))
}

/// Returns the state of the tailnet with this name or ID.
pub(crate) fn find(tailnets: &Tailnets, name: &str) -> ApiResult<Arc<State>> {
    let found = tailnets.find(name).cloned();
    found.ok_or_else(|| {
        ApiError::not_found(format!("there is no tailnet {name:.64}: see `tailnets list`"))
    })
}

/// Returns the entry of an additional tailnet, and makes it the target of the audit record.
fn find_additional(call: &mut Call, name: &str) -> ApiResult<Arc<TailnetEntry>> {
    let Some(entry) = call.state_for([]).additional_tailnets().find(name).cloned() else {
        find(&call.tailnets(), name)?;
        return Err(first_is_fixed());
    };
    call.depend_on([Part::Tailnet(entry.id)]);
    call.set_target(format!("tailnet {} ({})", entry.id, entry.name));
    Ok(entry)
}

pub(crate) fn first_is_fixed() -> ApiError {
    ApiError::bad_request(
        "the first tailnet holds the cluster and its operators: it cannot be deleted or suspended, \
         and its settings are in the configuration file",
    )
}

fn quota_values(quotas: &BTreeMap<String, u64>) -> ApiResult<Vec<QuotaValue>> {
    let value = |(name, max): (&String, &u64)| match QUOTAS.iter().find(|quota| quota.1 == name) {
        Some((quota, ..)) => Ok(QuotaValue { quota: (*quota).into(), max: *max }),
        None => {
            let names = QUOTAS.map(|quota| quota.1).join(", ");
            Err(ApiError::bad_request(format!("there is no quota {name:.64}: use one of {names}"))
                .at("body.quotas"))
        }
    };
    quotas.iter().map(value).collect()
}

fn role_values(roles: &BTreeMap<String, Vec<String>>) -> ApiResult<Vec<ScimRole>> {
    let given = &ROLES[1..];
    let value =
        |(name, groups): (&String, &Vec<String>)| match given.iter().find(|role| role.0 == name) {
            Some((_, role)) => Ok(ScimRole { role: (*role).into(), groups: groups.clone() }),
            None => {
                let names = Vec::from_iter(given.iter().map(|role| role.0)).join(", ");
                Err(ApiError::bad_request(format!(
                    "a group cannot give the role {name:.64}: use one of {names}"
                ))
                .at("body.roles"))
            }
        };
    roles.iter().map(value).collect()
}

fn describe(call: &Call, state: &State) -> TailnetJson {
    let entry = state.entry().cloned().unwrap_or_default();
    let amounts = |of: fn(&State, pb::Quota) -> Option<u64>| {
        QUOTAS
            .iter()
            .filter_map(|(quota, name, _)| Some(((*name).to_owned(), of(state, *quota)?)))
            .collect()
    };
    let prefixes = state.settings().into_iter().flat_map(|settings| {
        [
            settings.ipv4_prefix.map(|net| net.to_string()),
            settings.ipv6_prefix.map(|net| net.to_string()),
        ]
    });
    let (name, url) = match state.id() {
        TailnetId::FIRST => (FIRST_TAILNET_NAME, call.server_url().to_owned()),
        _ => (entry.name.as_str(), tailnet_url(call.server_url(), &entry.name)),
    };
    let condition = inactivity(state).unwrap_or("active");
    let mut findings = Vec::from_iter(alarm_findings(state).filter(|_| !state.is_first()));
    findings.extend(review_warnings(state, call.now()).into_iter().filter(|_| !state.is_first()));
    findings
        .extend(inventory_warnings(state, call.now()).into_iter().filter(|_| !state.is_first()));
    findings.extend(storage_warning(state));
    findings.extend(key_scopes_warning(state));
    TailnetJson {
        id: state.id().to_string(),
        name: name.to_owned(),
        display_name: entry.display_name.clone(),
        url,
        base_domain: state.base_domain().to_owned(),
        prefixes: prefixes.flatten().collect(),
        state: condition.to_owned(),
        removed_at: removal_time(&entry),
        online_nodes: state.map_streams().count() as u64,
        usage: amounts(State::usage),
        quotas: amounts(State::quota),
        providers: entry
            .providers
            .iter()
            .map(|provider| (provider.name.clone(), rules_of(provider)))
            .collect(),
        certificates: call.streams().config().dns.certificates
            && (state.is_first() || entry.certificates),
        funnel_addresses: entry.funnel_addresses.clone(),
        warnings: findings.iter().map(ToString::to_string).collect(),
        findings,
    }
}

fn rules_of(provider: &TailnetProvider) -> ProviderRules {
    let role = |role: &ScimRole| {
        (role_name(role.role.try_into().unwrap_or_default()).to_owned(), role.groups.clone())
    };
    ProviderRules {
        allowed_domains: provider.allowed_domains.clone(),
        allowed_users: provider.allowed_users.clone(),
        allowed_groups: provider.allowed_groups.clone(),
        roles: provider.roles.iter().map(role).collect(),
        scim: !provider.scim_token_hash.is_empty(),
    }
}

/// Returns `deleted` or `suspended` for a tailnet whose nodes have no access.
pub(super) fn inactivity(state: &State) -> Option<&'static str> {
    let is_suspended = state.entry().is_some_and(|entry| entry.suspended);
    state.is_deleted().then_some("deleted").or_else(|| is_suspended.then_some("suspended"))
}
