//! Users, keys and policy for a fleet of simulated clients.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use crate::fleet::{Plan, Policy};
use crate::noise::Server;
use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::json;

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
    let tagged = json!({
        "reusable": true,
        "aclTags": [Policy::SERVER_TAG],
        "expiration": "2999-01-01T00:00:00Z",
    });
    let made = rest.ok("POST", "/preauthkey", tagged).await?;
    let key = made["preAuthKey"]["key"].as_str().context("no key")?;
    keys.insert(0, key.to_owned());
    Ok(keys)
}
