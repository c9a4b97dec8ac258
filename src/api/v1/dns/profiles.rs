//! Routes for the DNS settings of groups and tags, and for the settings that a node gets.

use std::collections::BTreeMap;

use hydrascale_api_types::dns::profiles::{
    self as endpoints, DEFAULT_PRIORITY, NodeDns, ProfileJson, ProfileRequest, ProfileResponse,
    ProfilesResponse,
};
use hydrascale_api_types::v2::dns::Resolver;
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_netmap::dns::profiles_of;
use hydrascale_policy::ParsedPolicy;
use hydrascale_proto::state::v1::{DeleteDnsProfile, DnsProfile, PutDnsProfile};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{State, tag_problem};
use hydrascale_types::tailcfg;

use super::warnings::profile_warning;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};
use crate::v1::c2n::find;
use crate::v2::dns::{by_domain, parse_search, parse_servers, parse_split, resolvers};

/// Maximum length of a target, in bytes: enough for a group and the name of its provider.
const TARGET_BYTES_MAX: usize = 512;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_DNS_PROFILES, list)
        .serve(endpoints::SET_DNS_PROFILE, set)
        .serve(endpoints::DELETE_DNS_PROFILE, delete)
        .serve(endpoints::GET_NODE_DNS, of_node)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ProfilesResponse> {
    let state = call.state();
    let policy = call.policy(&state).await;
    let profiles = state.dns_profiles().iter();
    Ok(ProfilesResponse {
        profiles: profiles.map(|profile| show(&state, &policy, profile)).collect(),
    })
}

fn show(state: &State, policy: &ParsedPolicy, profile: &DnsProfile) -> ProfileJson {
    ProfileJson {
        target: profile.target.clone(),
        priority: profile.priority,
        nameservers: resolvers(&profile.servers),
        split: by_domain(&profile.split, resolvers),
        search_paths: profile.search.clone(),
        warnings: Vec::from_iter(
            profile_warning(state, policy, &profile.target).map(|finding| finding.to_string()),
        ),
    }
}

pub(crate) async fn set(
    call: Call,
    [target]: Path<1>,
    body: ProfileRequest,
) -> ApiResult<ProfileResponse> {
    let profile = parse(target, body)?;
    let op = PutDnsProfile { profile: Some(profile.clone()) };
    call.propose(op).await?;
    let state = call.newest_state();
    let policy = call.policy(&state).await;
    Ok(ProfileResponse { profile: show(&state, &policy, &profile) })
}

fn parse(target: String, body: ProfileRequest) -> ApiResult<DnsProfile> {
    if let Some(problem) = target_problem(&target) {
        return Err(ApiError::bad_request(problem).at("path.target"));
    }
    if body.nameservers.is_empty() && body.split.is_empty() && body.search_paths.is_empty() {
        let detail = "the profile sets nothing: give name servers, a split domain or a search \
                      domain, or delete the profile";
        return Err(ApiError::bad_request(detail).at("body"));
    }
    let split = body.split.into_iter().map(|(name, list)| (name, Some(list)));
    Ok(DnsProfile {
        target,
        priority: body.priority.unwrap_or(DEFAULT_PRIORITY),
        servers: parse_servers(Some(body.nameservers), "body.nameservers")?,
        split: parse_split(split.collect(), "body.splitDNS")?,
        search: parse_search(Some(body.search_paths))?.domains,
    })
}

fn target_problem(target: &str) -> Option<String> {
    if target.starts_with("tag:") {
        return tag_problem(target);
    }
    let is_name = |name: &str| !name.is_empty() && !name.contains(char::is_control);
    let is_group = target.strip_prefix("group:").is_some_and(is_name);
    (!is_group || target.len() > TARGET_BYTES_MAX).then(|| {
        let shown: String = target.chars().take(64).collect();
        format!("invalid target {shown:?}: write group:NAME or tag:NAME")
    })
}

pub(crate) async fn delete(call: Call, [target]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    call.propose(DeleteDnsProfile { target }).await?;
    Ok(Empty {})
}

/// Returns the settings that the netmap of the node has.
async fn of_node(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<NodeDns> {
    call.caller().require(Rights::read(Area::Devices), "reading the DNS settings of a node")?;
    let input = call.netmap_input().await?;
    let node = find(&input.state, &id)?;
    let now = input.state.effective_now(call.now());
    let attributes = input.engine.attributes(node.id);
    let dns = input.dns_config(&call.streams().config().dns, node, &attributes, now);
    let mut records: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for record in dns.extra_records {
        records.entry(record.name).or_default().push(record.value);
    }
    let profiles = profiles_of(&input.state, &input.engine, node).into_iter();
    let routes = dns.routes.into_iter().flatten();
    Ok(NodeDns {
        has_access: node.has_access(now),
        profiles: profiles.map(|profile| profile.target.clone()).collect(),
        override_local_dns: !dns.resolvers.is_empty(),
        nameservers: sent([dns.resolvers, dns.fallback_resolvers].concat()),
        split: routes.map(|(domain, list)| (domain, sent(list))).collect(),
        search_paths: dns.domains,
        magic_dns: dns.proxied,
        records,
    })
}

fn sent(resolvers: Vec<tailcfg::Resolver>) -> Vec<Resolver> {
    let resolver = |resolver: tailcfg::Resolver| Resolver {
        address: resolver.addr,
        use_with_exit_node: resolver.use_with_exit_node,
    };
    resolvers.into_iter().map(resolver).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::testing::TestTailnet;

    const ENG: &str = "/dns/profile/group:eng";

    fn profile() -> Value {
        json!({"nameservers": [{"address": "10.0.0.53"}]})
    }

    async fn set_groups(tailnet: &TestTailnet, groups: Value) -> Value {
        let policy = json!({"groups": groups, "grants": []}).to_string();
        tailnet.ok("PUT", "/policy", json!({ "policy": policy })).await
    }

    #[tokio::test]
    async fn a_profile_that_clients_cannot_use_is_refused_with_its_field() {
        let tailnet = TestTailnet::new().await;
        for (target, body, field) in [
            ("eng", profile(), "path.target"),
            ("group:", profile(), "path.target"),
            ("tag:Web", profile(), "path.target"),
            ("tag:web", json!({"priority": 1}), "body"),
            ("tag:web", json!({"nameservers": [{"address": "x"}]}), "body.nameservers"),
            ("tag:web", json!({"splitDNS": {"a b": []}}), "body.splitDNS"),
            ("tag:web", json!({"searchPaths": ["*"]}), "body.searchPaths"),
        ] {
            let path = format!("/dns/profile/{target}");
            let (status, body) = tailnet.call("PUT", &path, Some(body)).await;
            assert_eq!(status, 400, "{body}");
            assert_eq!(body["errors"][0]["location"], field);
        }
        assert_eq!(tailnet.call("DELETE", ENG, None).await.0, 404);
    }

    #[tokio::test]
    async fn a_profile_of_a_missing_group_has_a_warning_that_stays_in_the_status() {
        let tailnet = TestTailnet::new().await;
        let warns = |warnings: &Value| warnings.to_string().contains("profile of group:eng");
        let status = async || tailnet.call("GET", "/cluster/status", None).await.1;
        assert!(warns(&tailnet.ok("PUT", ENG, profile()).await["profile"]["warnings"]));
        assert!(warns(&status().await["warnings"]));
        set_groups(&tailnet, json!({"group:eng": []})).await;
        assert!(!warns(&status().await["warnings"]));
        assert!(warns(&set_groups(&tailnet, json!({})).await["warnings"]));
    }

    #[tokio::test]
    async fn the_routes_that_terraform_uses_neither_show_nor_change_a_profile() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("ann", "laptop", &[]).await;
        set_groups(&tailnet, json!({"group:eng": ["ann@"]})).await;
        tailnet.ok("PUT", ENG, profile()).await;
        let path = "/api/v2/tailnet/-/dns/configuration";
        let all = tailnet.ok("POST", path, json!({})).await;
        assert_eq!(all["nameservers"], json!([]));
        assert_eq!(tailnet.call("DELETE", path, None).await.0, 200);
        let (_, dns) = tailnet.call("GET", "/dns/node/laptop", None).await;
        assert_eq!(dns["profiles"], json!(["group:eng"]), "{dns}");
        assert_eq!(dns["nameservers"][0]["address"], "10.0.0.53");
    }
}
