//! Routes under `/dns`. Reads return the settings in effect; each write overrides the keys of the
//! configuration file that it covers.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{Ready, ready};

use hydrascale_api_types::NoBody;
use hydrascale_api_types::v2::dns::{
    self as endpoints, Configuration, ConfigurationResponse, GlobalRequest, GlobalResponse, List,
    MagicDns, Preferences, Resolver, SearchRequest, SearchResponse, SplitRequest, SplitResponse,
};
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

use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_NAMESERVERS, |call, _, _| get(&call, show_global))
        .serve(endpoints::SET_NAMESERVERS, set_global)
        .serve(endpoints::GET_SEARCH_PATHS, |call, _, _| get(&call, show_search))
        .serve(endpoints::SET_SEARCH_PATHS, set_search)
        .serve(endpoints::GET_PREFERENCES, |call, _, _| get(&call, show_magic_dns))
        .serve(endpoints::SET_PREFERENCES, set_magic_dns)
        .serve(endpoints::GET_CONFIGURATION, |call, _, _| get(&call, show_all))
        .serve(endpoints::SET_CONFIGURATION, set_all)
        .serve(endpoints::RESET_CONFIGURATION, reset)
        .serve(endpoints::GET_SPLIT_DNS, |call, _, _| get(&call, show_split))
        .serve(endpoints::SET_SPLIT_DNS, set_split)
        .serve(endpoints::UPDATE_SPLIT_DNS, patch_split)
}

fn get<T>(call: &Call, show: fn(DnsSettings) -> T) -> Ready<ApiResult<T>> {
    ready(Ok(show(settings(call, &call.state()))))
}

pub(crate) fn settings(call: &Call, state: &State) -> DnsSettings {
    DnsSettings::of(&call.streams().config().dns, state)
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

pub(crate) fn show_all(dns: DnsSettings) -> ConfigurationResponse {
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
    let entry = |domain: &SplitDomain| (domain.domain.clone(), show(&domain.servers));
    split.iter().map(entry).collect()
}

fn addresses(servers: &[Nameserver]) -> Vec<String> {
    servers.iter().map(|server| server.address.clone()).collect()
}

pub(crate) fn resolvers(servers: &[Nameserver]) -> Vec<Resolver> {
    let resolver = |server: &Nameserver| Resolver {
        address: server.address.clone(),
        use_with_exit_node: server.use_with_exit_node,
    };
    servers.iter().map(resolver).collect()
}

async fn set_global(mut call: Call, _: Path<1>, body: GlobalRequest) -> ApiResult<GlobalResponse> {
    let servers = parse_servers(body.dns, "body.dns")?;
    let set = DnsOverrides { global: Some(Nameservers { servers }), ..Default::default() };
    let dns = propose(&mut call, Some(set)).await?;
    Ok(GlobalResponse { magic_dns: Some(dns.magic_dns), ..show_global(dns) })
}

async fn set_search(mut call: Call, _: Path<1>, body: SearchRequest) -> ApiResult<SearchResponse> {
    let set = DnsOverrides { search: Some(parse_search(body.domains)?), ..Default::default() };
    Ok(show_search(propose(&mut call, Some(set)).await?))
}

async fn set_magic_dns(mut call: Call, _: Path<1>, body: MagicDns) -> ApiResult<MagicDns> {
    let set = DnsOverrides { magic_dns: Some(body.magic_dns), ..Default::default() };
    Ok(show_magic_dns(propose(&mut call, Some(set)).await?))
}

async fn set_split(mut call: Call, _: Path<1>, body: SplitRequest) -> ApiResult<SplitResponse> {
    let mut domains = parse_split(body.unwrap_or_default(), "body")?;
    domains.retain(|domain| !domain.servers.is_empty());
    let set = DnsOverrides { split: Some(SplitDns { domains }), ..Default::default() };
    Ok(show_split(propose(&mut call, Some(set)).await?))
}

/// Changes single domains. Apply merges them, because Terraform sends several requests at once.
async fn patch_split(mut call: Call, _: Path<1>, body: SplitRequest) -> ApiResult<SplitResponse> {
    let op = PatchSplitDns {
        updates: parse_split(body.unwrap_or_default(), "body")?,
        configured: settings(&call, &State::default()).split,
    };
    call.set_target(json!(by_domain(&op.updates, addresses)).to_string());
    call.propose(Op::PatchSplitDns(op)).await?;
    Ok(show_split(settings(&call, &call.newest_state())))
}

pub(crate) async fn set_all(
    mut call: Call,
    _: Path<1>,
    body: Configuration,
) -> ApiResult<ConfigurationResponse> {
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
    Ok(show_all(propose(&mut call, Some(set)).await?))
}

/// Returns to the configuration file. Tailscale's API has no such route.
pub(crate) async fn reset(
    mut call: Call,
    _: Path<1>,
    _: NoBody,
) -> ApiResult<ConfigurationResponse> {
    Ok(show_all(propose(&mut call, None).await?))
}

async fn propose(call: &mut Call, set: Option<DnsOverrides>) -> ApiResult<DnsSettings> {
    if let Some(set) = &set {
        if set.magic_dns == Some(true) && call.streams().config().dns.base_domain.is_empty() {
            let detail = "magicDNS needs a domain: set dns.base_domain in the configuration file";
            return Err(ApiError::bad_request(detail));
        }
        call.set_target(describe(set));
    }
    let op = Op::OverrideDns(OverrideDns { set });
    call.propose(op).await?;
    Ok(settings(call, &call.newest_state()))
}

/// Returns the new values, for the audit log.
fn describe(set: &DnsOverrides) -> String {
    let split = set.split.as_ref();
    let values = [
        ("nameservers", set.global.as_ref().map(|global| json!(addresses(&global.servers)))),
        ("magicDNS", set.magic_dns.map(Value::from)),
        ("overrideLocalDNS", set.override_local_dns.map(Value::from)),
        ("searchPaths", set.search.as_ref().map(|search| json!(search.domains))),
        ("splitDNS", split.map(|split| json!(by_domain(&split.domains, addresses)))),
    ];
    let parts = values.map(|(name, value)| Some(format!("{name} {}", value?)));
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

pub(crate) fn parse_servers<T: Into<Resolver>>(
    list: List<T>,
    location: &str,
) -> ApiResult<Vec<Nameserver>> {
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
) -> ApiResult<Vec<SplitDomain>> {
    let mut seen = BTreeSet::new();
    let parse = |(domain, servers): (String, List<T>)| {
        if !seen.insert(normal_domain(&domain)) {
            let problem = "is listed twice, differing only in case or dots; remove one";
            return Err(invalid(&domain, problem, location));
        }
        Ok(SplitDomain {
            domain: parse_domain(&domain, location)?,
            servers: parse_servers(servers, location)?,
        })
    };
    split.into_iter().map(parse).collect()
}

pub(crate) fn parse_search(list: List<String>) -> ApiResult<SearchDomains> {
    let texts = list.iter().flatten();
    let domains =
        texts.map(|text| parse_domain(text, "body.searchPaths")).collect::<Result<_, _>>()?;
    Ok(SearchDomains { domains })
}

/// Returns a valid domain as it is written: Terraform compares the texts.
fn parse_domain(text: &str, location: &str) -> ApiResult<String> {
    parse_ascii_domain(text).map_err(|problem| invalid(text, problem, location))?;
    Ok(text.to_owned())
}

fn invalid(text: &str, problem: impl std::fmt::Display, location: &str) -> ApiError {
    let shown: String = text.chars().take(64).collect();
    ApiError::bad_request(format!("{shown:?} {problem}")).at(location)
}
