//! Checks of the result of a login.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::wait;
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::time::sleep;

/// Line of the block `oidc:` that sets [`LIFETIME`].
pub(crate) const EXPIRY: &str = "\n  expiry: 30d";
pub(crate) const LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);
/// Longest time between a login and its check.
const CHECK_DELAY_MAX: Duration = Duration::from_secs(120);
/// Longer than the minute after which an anonymous refusal is recorded.
const WAIT_LIMIT: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) fn parse_time(value: &Value) -> Result<OffsetDateTime> {
    let text = value.as_str().unwrap_or_default();
    OffsetDateTime::parse(text, &Rfc3339).with_context(|| format!("{value} is not a time"))
}

/// Checks that the client and the server agree that the node is online, belongs to `email` and
/// expires `lifetime` after its login. Returns the node as the server lists it.
pub(crate) async fn online(
    tailnet: &mut Tailnet,
    client: &Tailscaled,
    email: &str,
    lifetime: Duration,
) -> Result<Value> {
    client.expect_state("Running").await?;
    let status = client.expect("status --json --peers=false", "\"Online\": true").await?;
    let own = &serde_json::from_str::<Value>(&status)?["Self"];
    let address = client.run("ip -4").await?;
    client.expect(&format!("whois {address}"), email).await?;
    let expiry = parse_time(&own["KeyExpiry"])?;
    // The client rounds to seconds.
    let age = OffsetDateTime::now_utc() - (expiry - lifetime);
    ensure!(
        age.whole_seconds() >= 0 && age < CHECK_DELAY_MAX,
        "the expiry {expiry} is not in {lifetime:?}"
    );

    let node =
        listed(tailnet, "nodes list", |node| node["id"] == own["ID"] && node["online"] == true)
            .await?;
    ensure!(node["user"]["email"] == email, "wrong owner: {node}");
    ensure!((parse_time(&node["expiry"])? - expiry).whole_seconds() == 0, "wrong expiry: {node}");
    Ok(node)
}

/// Waits for an audit record with this result that contains all `texts`.
pub(crate) async fn audited(tailnet: &mut Tailnet, result: &str, texts: &[&str]) -> Result<()> {
    let matches = |record: &Value| texts.iter().all(|text| record.to_string().contains(text));
    let found = listed(tailnet, &format!("audit list --result {result}"), matches).await;
    found.map(drop).with_context(|| format!("no record with {texts:?}"))
}

/// Returns all users and nodes.
pub(crate) async fn users_and_nodes(tailnet: &mut Tailnet) -> Result<[Value; 2]> {
    Ok([tailnet.administer("users list").await?, tailnet.administer("nodes list").await?])
}

/// Waits until `cluster status` shows an alarm about a provider, or no longer does.
pub(crate) async fn alarm(tailnet: &mut Tailnet, is_raised: bool) -> Result<()> {
    let shows = |status: &Value| status.to_string().contains("identity provider");
    poll(tailnet, "cluster status", |status| (shows(status) == is_raised).then_some(())).await
}

async fn listed(
    tailnet: &mut Tailnet,
    command: &str,
    matches: impl Fn(&Value) -> bool,
) -> Result<Value> {
    poll(tailnet, command, |list| list.as_array()?.iter().find(|item| matches(item)).cloned()).await
}

async fn poll<T>(
    tailnet: &mut Tailnet,
    command: &str,
    find: impl Fn(&Value) -> Option<T>,
) -> Result<T> {
    let mut last = Value::Null;
    let look = async || {
        sleep(PAUSE).await;
        last = tailnet.administer(command).await.ok()?;
        find(&last)
    };
    let found = wait::until("the output is as expected", WAIT_LIMIT, look).await;
    Ok(found.with_context(|| format!("`{command}` prints {last}"))?.0)
}
