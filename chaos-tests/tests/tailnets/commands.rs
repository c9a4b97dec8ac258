//! Commands of an operator that several scenarios use.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::http::{self, Answer, Endpoint};
use reqwest::Method;
use serde_json::Value;

/// Time limit for a request, and for the effect of a command.
pub(super) const STEP_LIMIT: Duration = Duration::from_secs(30);

/// Starts one replica behind a balancer.
pub(super) async fn start_single(context: &Context) -> Result<(Cluster, Balancer)> {
    let cluster = Cluster::start(context, 1).await?;
    let balancer = Balancer::start(context).await?;
    balancer.route_to(|index| index == 0).await?;
    Ok((cluster, balancer))
}

/// Runs a command once, on the first running replica.
pub(super) async fn run(cluster: &Cluster, line: &str) -> Result<Value> {
    let (_, replica) = cluster.running().next().context("no replica runs")?;
    replica.command(&Vec::from_iter(line.split(' '))).await
}

/// Creates a tailnet with the user `alice`, and returns a reusable key of that user.
pub(super) async fn create_tailnet(cluster: &Cluster, name: &str) -> Result<String> {
    run(cluster, &format!("tailnets create {name}")).await?;
    run(cluster, &format!("users create alice --tailnet {name}")).await?;
    let line = format!("preauthkeys create --user alice --reusable --tailnet {name}");
    text(&run(cluster, &line).await?["key"])
}

/// Creates an API key with these flags of `apikeys create`.
pub(crate) async fn create_api_key(cluster: &Cluster, flags: &str) -> Result<String> {
    let made = run(cluster, &format!("apikeys create {flags}")).await?;
    text(made.get("apiKey").unwrap_or(&made))
}

/// Returns the sorted values of the field `name` in the list that a command prints.
pub(super) async fn names(cluster: &Cluster, line: &str) -> Result<Vec<String>> {
    let list = run(cluster, line).await?;
    let items = list.as_array().into_iter().flatten();
    let mut names = Result::<Vec<_>>::from_iter(items.map(|object| text(&object["name"])))?;
    names.sort();
    Ok(names)
}

/// Starts a client and logs it in with a key, at the plain URL.
pub(super) async fn join(context: &Context, hostname: &str, key: &str) -> Result<Tailscaled> {
    let options = ClientOptions::new(context, hostname, &Balancer::url(), key);
    Tailscaled::join(&options).await
}

/// Approves the login with this link for the user `alice` of a tailnet.
pub(super) async fn approve(cluster: &Cluster, link: &str, name: &str) -> Result<Value> {
    let (_, id) = link.rsplit_once('/').context("the link has no path")?;
    let line = format!("auth register --auth-id {id} --user alice --tailnet {name}");
    run(cluster, &line).await
}

/// Sends a GET request with an API key to the first replica.
pub(super) async fn get(cluster: &Cluster, path: &str, api_key: &str) -> Result<Answer> {
    let server = Endpoint::Tcp(cluster.replica(0)?.client_address());
    let request = server.request(Method::GET, path, STEP_LIMIT)?;
    Ok(http::send(request.bearer_auth(api_key)).await?)
}

/// Checks that a step has failed with an error that contains `reason`.
pub(super) fn check_refused<T>(result: Result<T>, reason: &str) -> Result<()> {
    let error = result.err().with_context(|| format!("no refusal with {reason:?}"))?;
    ensure!(format!("{error:#}").contains(reason), "no {reason:?} in: {error:#}");
    Ok(())
}

pub(super) fn text(value: &Value) -> Result<String> {
    let text = value.as_str().map(str::to_owned);
    text.with_context(|| format!("{value} is not a string"))
}
