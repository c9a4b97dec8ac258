//! Routes under `/dns`. Reads return the settings in effect; each write overrides the keys of the
//! configuration file that it covers.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{Ready, ready};

use axum::Json;
use axum::extract::State as AxumState;
use hydrascale_api_types::v2::dns::{
    self as endpoints, Configuration, ConfigurationResponse, GlobalRequest, GlobalResponse, List,
    MagicDns, Preferences, Resolver, SearchRequest, SearchResponse, SplitRequest, SplitResponse,
};
use hydrascale_cluster::AuditEvent;
use hydrascale_config::{parse_ascii_domain, parse_nameserver};
use hydrascale_netmap::dns::DnsSettings;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    DnsOverrides, Nameserver, Nameservers, OverrideDns, PatchSplitDns, SearchDomains, SplitDns,
    SplitDomain,
};
use hydrascale_state::State;
use hydrascale_state::normal_domain;
use serde_json::{Value, json};

use crate::body::{JsonBody, RequiredJsonBody};
use crate::error::ApiError;
use crate::routes::Routes;
use crate::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_NAMESERVERS, |api, state| get(api, state, show_global))
        .serve(endpoints::SET_NAMESERVERS, set_global)
        .serve(endpoints::GET_SEARCH_PATHS, |api, state| get(api, state, show_search))
        .serve(endpoints::SET_SEARCH_PATHS, set_search)
        .serve(endpoints::GET_PREFERENCES, |api, state| get(api, state, show_magic_dns))
        .serve(endpoints::SET_PREFERENCES, set_magic_dns)
        .serve(endpoints::GET_CONFIGURATION, |api, state| get(api, state, show_all))
        .serve(endpoints::SET_CONFIGURATION, set_all)
        .serve(endpoints::RESET_CONFIGURATION, reset)
        .serve(endpoints::GET_SPLIT_DNS, |api, state| get(api, state, show_split))
        .serve(endpoints::SET_SPLIT_DNS, set_split)
        .serve(endpoints::UPDATE_SPLIT_DNS, patch_split)
}

fn get<T>(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    show: fn(DnsSettings) -> T,
) -> Ready<Json<T>> {
    ready(Json(show(settings(&api, &state))))
}

fn settings(api: &ApiState, state: &State) -> DnsSettings {
    DnsSettings::of(&api.streams.config().dns, state)
}

fn show_global(dns: DnsSettings) -> GlobalResponse {
    GlobalResponse { dns: addresses(&dns.global), magic_dns: None }
}

fn show_search(dns: DnsSettings) -> SearchResponse {
    let search_paths = dns.search_domains;
    SearchResponse { search_paths }
}

fn show_magic_dns(DnsSettings { magic_dns, .. }: DnsSettings) -> MagicDns {
    MagicDns { magic_dns }
}

fn show_split(dns: DnsSettings) -> SplitResponse {
    by_domain(&dns.split, addresses)
}

fn show_all(dns: DnsSettings) -> ConfigurationResponse {
    ConfigurationResponse {
        nameservers: resolvers(&dns.global),
        split: by_domain(&dns.split, resolvers),
        search_paths: dns.search_domains,
        preferences: Preferences {
            override_local_dns: dns.override_local_dns,
            magic_dns: dns.magic_dns,
        },
    }
}

pub(crate) fn by_domain<T>(
    split: &[SplitDomain],
    show: fn(&[Nameserver]) -> T,
) -> BTreeMap<String, T> {
    let entry = |it: &SplitDomain| (it.domain.clone(), show(&it.servers));
    split.iter().map(entry).collect()
}

fn addresses(servers: &[Nameserver]) -> Vec<String> {
    servers.iter().map(|it| it.address.clone()).collect()
}

pub(crate) fn resolvers(servers: &[Nameserver]) -> Vec<Resolver> {
    let resolver = |it: &Nameserver| Resolver {
        address: it.address.clone(),
        use_with_exit_node: it.use_with_exit_node,
    };
    servers.iter().map(resolver).collect()
}

async fn set_global(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<GlobalRequest>,
) -> Result<Json<GlobalResponse>, ApiError> {
    let servers = parse_servers(body.dns, "body.dns")?;
    let set = DnsOverrides { global: Some(Nameservers { servers }), ..Default::default() };
    let dns = propose(&api, Some(set)).await?;
    Ok(Json(GlobalResponse { magic_dns: Some(dns.magic_dns), ..show_global(dns) }))
}

async fn set_search(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<SearchRequest>,
) -> Result<Json<SearchResponse>, ApiError> {
    let set = DnsOverrides { search: Some(parse_search(body.domains)?), ..Default::default() };
    Ok(Json(show_search(propose(&api, Some(set)).await?)))
}

async fn set_magic_dns(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<MagicDns>,
) -> Result<Json<MagicDns>, ApiError> {
    let set = DnsOverrides { magic_dns: Some(body.magic_dns), ..Default::default() };
    Ok(Json(show_magic_dns(propose(&api, Some(set)).await?)))
}

async fn set_split(
    AxumState(api): AxumState<ApiState>,
    RequiredJsonBody(body): RequiredJsonBody<SplitRequest>,
) -> Result<Json<SplitResponse>, ApiError> {
    let mut domains = parse_split(body.unwrap_or_default(), "body")?;
    domains.retain(|it| !it.servers.is_empty());
    let set = DnsOverrides { split: Some(SplitDns { domains }), ..Default::default() };
    Ok(Json(show_split(propose(&api, Some(set)).await?)))
}

/// Changes single domains. Apply merges them, because Terraform sends several requests at once.
async fn patch_split(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<SplitRequest>,
) -> Result<Json<SplitResponse>, ApiError> {
    let op = PatchSplitDns {
        updates: parse_split(body.unwrap_or_default(), "body")?,
        configured: settings(&api, &State::default()).split,
    };
    AuditEvent::set_target(json!(by_domain(&op.updates, addresses)).to_string());
    api.cluster.propose(Op::PatchSplitDns(op)).await?;
    Ok(Json(show_split(settings(&api, &api.cluster.state()))))
}

async fn set_all(
    AxumState(api): AxumState<ApiState>,
    RequiredJsonBody(body): RequiredJsonBody<Configuration>,
) -> Result<Json<ConfigurationResponse>, ApiError> {
    let servers = parse_servers(body.nameservers, "body.nameservers")?;
    // As in the file, clients answer a domain with an empty list from their own records.
    let mut split = body.split.unwrap_or_default();
    split.retain(|_, servers| servers.is_some());
    let domains = parse_split(split, "body.splitDNS")?;
    let preferences = body.preferences.unwrap_or_default();
    let set = DnsOverrides {
        global: Some(Nameservers { servers }),
        split: Some(SplitDns { domains }),
        search: Some(parse_search(body.search_paths)?),
        magic_dns: Some(preferences.magic_dns),
        override_local_dns: Some(preferences.override_local_dns),
    };
    Ok(Json(show_all(propose(&api, Some(set)).await?)))
}

/// Returns to the configuration file. Tailscale's API has no such route.
async fn reset(
    AxumState(api): AxumState<ApiState>,
) -> Result<Json<ConfigurationResponse>, ApiError> {
    Ok(Json(show_all(propose(&api, None).await?)))
}

async fn propose(api: &ApiState, set: Option<DnsOverrides>) -> Result<DnsSettings, ApiError> {
    if let Some(set) = &set {
        if set.magic_dns == Some(true) && api.streams.config().dns.base_domain.is_empty() {
            let detail = "magicDNS needs a domain: set dns.base_domain in the configuration file";
            return Err(ApiError::bad_request(detail));
        }
        AuditEvent::set_target(describe(set));
    }
    let op = Op::OverrideDns(OverrideDns { set });
    api.cluster.propose(op).await?;
    Ok(settings(api, &api.cluster.state()))
}

/// Returns the new values, for the audit log.
fn describe(set: &DnsOverrides) -> String {
    let split = set.split.as_ref();
    let values = [
        ("nameservers", set.global.as_ref().map(|it| json!(addresses(&it.servers)))),
        ("magicDNS", set.magic_dns.map(Value::from)),
        ("overrideLocalDNS", set.override_local_dns.map(Value::from)),
        ("searchPaths", set.search.as_ref().map(|it| json!(it.domains))),
        ("splitDNS", split.map(|it| json!(by_domain(&it.domains, addresses)))),
    ];
    let parts = values.map(|(name, value)| Some(format!("{name} {}", value?)));
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

pub(crate) fn parse_servers<T: Into<Resolver>>(
    list: List<T>,
    location: &str,
) -> Result<Vec<Nameserver>, ApiError> {
    let parse = |resolver: Resolver| {
        let parsed = parse_nameserver(&resolver.address);
        Ok(Nameserver {
            address: parsed.map_err(|problem| invalid(&resolver.address, problem, location))?,
            use_with_exit_node: resolver.use_with_exit_node,
        })
    };
    list.into_iter().flatten().map(T::into).map(parse).collect()
}

pub(crate) fn parse_split<T: Into<Resolver>>(
    split: BTreeMap<String, List<T>>,
    location: &str,
) -> Result<Vec<SplitDomain>, ApiError> {
    let mut seen = BTreeSet::new();
    let parse = |(domain, servers): (String, List<T>)| {
        if !seen.insert(normal_domain(&domain)) {
            let problem = "is listed twice, with another case or other dots; remove one";
            return Err(invalid(&domain, problem, location));
        }
        Ok(SplitDomain {
            domain: parse_domain(&domain, location)?,
            servers: parse_servers(servers, location)?,
        })
    };
    split.into_iter().map(parse).collect()
}

pub(crate) fn parse_search(list: List<String>) -> Result<SearchDomains, ApiError> {
    let texts = list.iter().flatten();
    let domains = texts.map(|text| parse_domain(text, "body.searchPaths"));
    let domains = domains.collect::<Result<_, _>>()?;
    Ok(SearchDomains { domains })
}

/// Returns a valid domain as it is written: Terraform compares the texts.
fn parse_domain(text: &str, location: &str) -> Result<String, ApiError> {
    parse_ascii_domain(text).map_err(|problem| invalid(text, problem, location))?;
    Ok(text.to_owned())
}

fn invalid(text: &str, problem: impl std::fmt::Display, location: &str) -> ApiError {
    let shown: String = text.chars().take(64).collect();
    ApiError::bad_request(format!("{shown:?} {problem}")).at(location)
}
