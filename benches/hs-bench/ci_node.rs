//! Ephemeral nodes that join for a moment, as those of a CI system do.

use std::time::Instant;

use anyhow::Result;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet::{self, Fleet, Plan, Policy, Start};
use hydrascale_kit::rest::Rest;
use serde_json::json;

/// Ephemeral node that few others see.
pub(crate) struct CiNode(Fleet);

impl CiNode {
    /// Creates the users and keys of nodes that have not joined yet. They use the replicas in turn.
    pub(crate) async fn prepare(
        cluster: &Cluster,
        prefix: &str,
        count: usize,
    ) -> Result<Vec<Self>> {
        let rest = Rest::with_tls(cluster).await?;
        let mut servers =
            fleet::servers(&cluster.certificate(), &cluster.client_addresses()).await?;
        let mut nodes = Vec::new();
        for number in 0..count {
            let user = format!("{prefix}{number}");
            let key = json!({"ephemeral": true});
            servers.rotate_left(1);
            let plan = Plan {
                servers: servers.clone(),
                policy: Policy::AllowAll,
                auth_keys: vec![rest.user_with_key(&user, key).await?],
                size: 1,
                limit: fleet::LIMIT,
            };
            nodes.push(Self(Fleet::new(plan).await?));
        }
        Ok(nodes)
    }

    /// Registers the node, and waits for its full map.
    pub(crate) async fn join(&mut self) -> Result<()> {
        let begin = Instant::now();
        self.0.connect(Start::default()).await;
        self.0.full_maps(begin).await.map(drop)
    }

    /// Deletes the node.
    pub(crate) async fn leave(&self, rest: &Rest) -> Result<()> {
        let path = format!("/node/{}", self.0.node_id(0)?);
        rest.ok("DELETE", &path, json!({})).await.map(drop)
    }
}
