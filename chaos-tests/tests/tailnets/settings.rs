//! Settings of an additional tailnet, and the limits that its operator sets.

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::http::{self, Endpoint};
use hydrascale_kit::{Context, wait};
use reqwest::Method;
use serde_json::json;

use super::commands::{
    STEP_LIMIT, check_refused, create_api_key, create_tailnet, join, run, start_single,
};

pub(super) async fn take_effect(context: Context) -> Result<()> {
    let (cluster, _balancer) = start_single(&context).await?;
    let key = create_tailnet(&cluster, "acme").await?;
    let settings =
        async |line: &str| run(&cluster, &format!("settings {line} --tailnet acme")).await;
    let laptop = join(&context, "laptop", &key).await?;

    context.step("a connected client follows the settings");
    settings("set taildrop.enabled false").await?;
    expect_taildrop(&laptop, false).await?;
    let first = run(&cluster, "settings get taildrop.enabled").await?;
    ensure!(first["settings"][0]["value"] == "true", "the first tailnet has changed: {first}");
    settings("reset taildrop.enabled").await?;
    expect_taildrop(&laptop, true).await?;
    settings("set node.client_version.minimum 99.0").await?;
    laptop.expect("status --json", "99.0.0").await?;
    check_refused(join(&context, "old", &key).await, "too old")?;
    settings("reset node.client_version.minimum").await?;

    context.step("the limits of the operator hold");
    settings("set node.max_per_user 1").await?;
    settings("set node.expiry 30d").await?;
    try_to_raise_limits(&cluster).await?;
    check_refused(join(&context, "second", &key).await, "node.max_per_user")?;
    let all = settings("get").await?;
    ensure!(all["devicesKeyDurationDays"] == 30, "{all}");
    settings("set max_lifetime.api_key 1d").await?;
    check_refused(create_api_key(&cluster, "--tailnet acme").await, "max_lifetime.api_key")?;

    run(&cluster, "settings set taildrop.enabled false").await?;
    let status = run(&cluster, "cluster status").await?;
    ensure!(!status["warnings"].to_string().contains("taildrop"), "{status}");
    Ok(())
}

async fn expect_taildrop(client: &Tailscaled, is_on: bool) -> Result<()> {
    let check = async || {
        let capabilities = client.status().await?["Self"]["CapMap"].to_string();
        ensure!(capabilities.contains("cap/file-sharing") == is_on, "{capabilities}");
        Ok(())
    };
    wait::until_ok("the client has the setting for Taildrop", STEP_LIMIT, check).await
}

async fn try_to_raise_limits(cluster: &Cluster) -> Result<()> {
    let v1 = "/api/v1/settings";
    let v2 = "/api/v2/tailnet/-/settings";
    let administrator = create_api_key(cluster, "--tailnet acme").await?;
    let server = Endpoint::Tcp(cluster.replica(0)?.client_address());
    for (method, path, body, status) in [
        (Method::PATCH, v1, json!({"node.max_per_user": 2}), 403),
        (Method::PATCH, v1, json!({"node.max_per_user": 0}), 403),
        (Method::PATCH, v1, json!({"node.max_per_user": null}), 200),
        (Method::PATCH, v1, json!({"tuning.register_cache_expiration": "1d"}), 403),
        (Method::PATCH, v2, json!({"devicesKeyDurationDays": 0}), 403),
        (Method::PATCH, v2, json!({"devicesKeyDurationDays": 7}), 200),
        (Method::DELETE, v2, json!({}), 200),
    ] {
        let request = server
            .request(method, path, STEP_LIMIT)?
            .bearer_auth(&administrator)
            .header("content-type", "application/json");
        let answer = http::send(request.body(body.to_string())).await?;
        ensure!(answer.status == status, "{path} {body}: {answer:?}");
    }
    Ok(())
}
