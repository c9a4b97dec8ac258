//! OAuth clients with the official client.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, Scenario, scenarios};
use reqwest::Client;
use serde_json::{Value, json};

pub(crate) fn scenarios() -> Vec<Scenario> {
    scenarios! {
        Duration::from_secs(180), &[Program::Server, Program::Haproxy, Program::Tailscale];
        "an OAuth client registers nodes on any replica until it is deleted" => registration,
    }
}

async fn registration(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    tailnet.set_policy(&json!({"tagOwners": {"tag:ci": [], "tag:other": []}})).await?;
    let made = tailnet.administer("oauth-clients create -s auth_keys -t tag:ci").await?;
    let secret = made["key"].as_str().context("there is no secret")?;
    let token = request_token(secret).await?;
    tailnet.kill_leader().await?;
    expect_everywhere(&tailnet, &token, 200).await?;

    let mut options = tailnet.client("runner");
    // The client appends its paths to the final slash.
    options.auth_key = format!("{}?baseURL={}/", secret.replace("hskey", "tskey"), Balancer::url());
    let runner = tailnet.join_with(Program::Tailscale, &options, "--advertise-tags=tag:ci").await?;
    ensure!(runner.status().await?["Self"]["Tags"] == json!(["tag:ci"]));
    let flags =
        format!("--force-reauth --advertise-tags=tag:other --auth-key={}", options.auth_key);
    let refusal = runner.up(&flags).await.err().context("a foreign tag was accepted")?;
    ensure!(refusal.to_string().contains("cannot use tag:other"), "{refusal}");

    let listed = tailnet.administer("oauth-clients list").await?;
    let id = listed[0]["id"].as_str().context("no client is listed")?;
    tailnet.administer(&format!("oauth-clients delete -i {id}")).await?;
    expect_everywhere(&tailnet, &token, 401).await
}

async fn request_token(secret: &str) -> Result<String> {
    let request = Client::builder()
        .no_proxy()
        .build()?
        .post(format!("{}/api/v2/oauth/token", Balancer::url()))
        .header("content-type", "application/x-www-form-urlencoded")
        .body(format!("client_secret={secret}"));
    let body: Value = serde_json::from_slice(&request.send().await?.bytes().await?)?;
    let token = body["access_token"].as_str();
    Ok(token.with_context(|| format!("no token in {body}"))?.to_owned())
}

async fn expect_everywhere(tailnet: &Tailnet, token: &str, status: u16) -> Result<()> {
    let client = Client::builder().no_proxy().build()?;
    for (_, replica) in tailnet.cluster.running() {
        let url = format!("http://{}/api/v2/tailnet/-/keys", replica.client_address());
        let response = client.get(url).basic_auth(token, Some("")).send().await?;
        ensure!(response.status() == status, "{response:?}");
    }
    Ok(())
}
