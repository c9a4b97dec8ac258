//! Users, keys and policy for a fleet of simulated clients.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use crate::fleet::{Plan, Policy};
use crate::noise::Server;
use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_company::{Company, Role};
use serde_json::{Map, json};

use crate::cluster::{Cluster, Tls};
use crate::rest::Rest;

/// Time without progress after which a fleet fails. Overloaded replicas stall for a long time.
pub const LIMIT: Duration = Duration::from_secs(180);
/// Number of users that are created at a time.
const USERS_AT_A_TIME: usize = 32;
/// User who owns the tag of the shared servers, and no node.
const TAG_OWNER: &str = "operator";

/// Prepares an empty cluster with [`Tls::Replicas`] for `size` nodes under `policy`. The clients of
/// the returned plan connect to the replicas directly.
pub async fn prepare(cluster: &Cluster, policy: Policy, size: usize) -> Result<Plan> {
    let auth_keys = match policy {
        Policy::AllowAll => vec![cluster.create_auth_key("people").await?],
        Policy::Isolated => isolate(cluster, policy.auth_keys(size)).await?,
        Policy::Company => create_company(cluster, size).await?,
    };
    Ok(Plan {
        servers: servers(&cluster.certificate(), &cluster.client_addresses()).await?,
        policy,
        auth_keys,
        size,
        limit: LIMIT,
    })
}

/// Returns the replicas at `addresses`, which have the balancer's certificate.
pub async fn servers(certificate: &Path, addresses: &[SocketAddr]) -> Result<Vec<Server>> {
    let balancer = Server::resolve(&Tls::Replicas.url(), Some(certificate)).await?;
    Ok(addresses.iter().map(|address| balancer.at(*address)).collect())
}

/// Creates the users and the policy of [`Policy::Isolated`], and returns `count` pre-auth keys.
async fn isolate(cluster: &Cluster, count: usize) -> Result<Vec<String>> {
    let rest = Rest::with_tls(cluster).await?;
    let reusable = json!({ "reusable": true });
    let create = async |user| rest.user_with_key(&format!("user{user}"), reusable.clone()).await;
    let users = stream::iter(1..count).map(create).buffered(USERS_AT_A_TIME);
    let mut keys: Vec<String> = users.try_collect().await?;

    rest.ok("POST", "/user", json!({ "name": TAG_OWNER })).await?;
    let policy = json!({ "policy": Policy::isolated_text(TAG_OWNER) });
    rest.ok("PUT", "/policy", policy).await?;
    keys.insert(0, tagged_key(&rest, &[Policy::SERVER_TAG.to_owned()], false).await?);
    Ok(keys)
}

/// Creates the users and the policy of a company, and returns the pre-auth key of each role.
async fn create_company(cluster: &Cluster, size: usize) -> Result<Vec<String>> {
    ensure!(size >= Company::NODES_MIN, "a company has at least {} nodes", Company::NODES_MIN);
    let company = Company::new(size);
    let rest = Rest::with_tls(cluster).await?;
    let policy = company.policy();
    // Keys need their tags, and the rest of the policy needs the users.
    let tags = Map::from_iter(company.roles().flat_map(Role::tags).map(|tag| (tag, json!([]))));
    rest.ok("PUT", "/policy", json!({ "policy": json!({ "tagOwners": tags }).to_string() }))
        .await?;
    let create = async |role: Role| match role.user() {
        Some(name) => rest.user_with_key(&name, json!({ "reusable": true })).await,
        None => tagged_key(&rest, &role.tags(), role == Role::Ci).await,
    };
    let keys: Vec<String> =
        stream::iter(company.roles()).map(create).buffered(USERS_AT_A_TIME).try_collect().await?;
    rest.ok("PUT", "/policy", json!({ "policy": policy.to_string() })).await?;
    Ok(keys)
}

async fn tagged_key(rest: &Rest, tags: &[String], ephemeral: bool) -> Result<String> {
    let key = json!({
        "reusable": true,
        "ephemeral": ephemeral,
        "aclTags": tags,
        "expiration": "2999-01-01T00:00:00Z",
    });
    let made = rest.ok("POST", "/preauthkey", key).await?;
    Ok(made["preAuthKey"]["key"].as_str().context("no key")?.to_owned())
}
