//! Workload identity federation with the official client.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::log::Mark;
use hydrascale_kit::program::{Program, is_tailscale_at_least};
use hydrascale_kit::sso::Provider;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, Scenario, scenarios, wait};
use serde_json::{Value, json};
use time::OffsetDateTime;

/// Refusals of unknown callers are recorded once per minute.
const LIMIT: Duration = Duration::from_secs(120);
const NEEDS: &[Program] =
    &[Program::Server, Program::Haproxy, Program::Tailscale, Program::NodePackages];

pub(crate) fn scenarios() -> Vec<Scenario> {
    scenarios! {
        3 * LIMIT, NEEDS;
        "a workload joins with its ID token, and each wrong claim is refused" => join,
    }
}

/// Federated identity and its issuer.
struct Identity {
    provider: Provider,
    id: String,
    audience: Value,
}

impl Identity {
    async fn create(context: &Context, tailnet: &mut Tailnet) -> Result<Self> {
        let policy = json!({
            "tagOwners": {"tag:ci": []},
            "grants": [{"src": ["tag:ci"], "dst": ["tag:ci"], "ip": ["*"]}],
        });
        tailnet.set_policy(&policy).await?;
        let line = format!(
            "federated-identities create --issuer {} --subject repo:acme/* --claim ref=main \
             -s auth_keys -t tag:ci",
            Provider::ISSUER
        );
        let made = tailnet.administer(&line).await?;
        Ok(Self {
            provider: Provider::start(context, Duration::ZERO).await?,
            id: made["id"].as_str().context("there is no ID")?.to_owned(),
            audience: made["audience"].clone(),
        })
    }

    /// Returns a token that is valid, unless `changes` replace some of its claims.
    async fn token(&self, changes: Value) -> Result<String> {
        let mut claims = json!({
            "iss": Provider::ISSUER, "aud": self.audience, "sub": "repo:acme/app", "ref": "main",
            "iat": now(), "exp": now() + 600,
        });
        for (name, value) in changes.as_object().into_iter().flatten() {
            claims[name] = value.clone();
        }
        self.provider.sign(&claims).await
    }

    async fn up(&self, client: &Tailscaled, token: &str) -> Result<()> {
        let flags = format!("--client-id={} --id-token={token}", self.id);
        client.up(&format!("{flags} --advertise-tags=tag:ci")).await
    }

    async fn expect_refusal(&self, client: &Tailscaled, token: &str) -> Result<()> {
        let error = self.up(client, token).await.err();
        let text = format!("{:#}", error.context("the token was accepted")?);
        ensure!(text.contains("status 401") && !text.contains("wrong "), "{text}");
        Ok(())
    }
}

async fn join(context: Context) -> Result<()> {
    if !is_tailscale_at_least(94) {
        context.step("NOT APPLICABLE: this client has no workload identity federation");
        return Ok(());
    }
    let options =
        Options { blocks: "\nwebhooks: {allowed_networks: [127.0.0.1/32]}", ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let mut identity = Identity::create(&context, &mut tailnet).await?;
    // The client appends the paths of the API to the final slash.
    let mut with_slash = tailnet.client("first");
    with_slash.control_url.push('/');
    let first = Tailscaled::start(Program::Tailscale, &with_slash).await?;
    let second = Tailscaled::start(Program::Tailscale, &tailnet.client("second")).await?;

    context.step("wrong tokens go to a replica that stays");
    let leader = tailnet.cluster.leader().await?;
    let stays = |index| index == (leader + 1) % 3;
    tailnet.balancer.route_to(stays).await?;
    let wrong = wrong_tokens(&identity).await?;
    for (token, cause) in &wrong {
        let refused = identity.expect_refusal(&first, token).await;
        refused.context(*cause)?;
    }
    let nodes = tailnet.administer("nodes list").await?;
    ensure!(nodes[0].is_null(), "{nodes}");

    context.step("one workload joins through the leader, and one after its death");
    tailnet.balancer.route_to(|index| index == leader).await?;
    let token = identity.token(json!({})).await?;
    identity.up(&first, &token).await?;
    ensure!(first.status().await?["Self"]["Tags"] == json!(["tag:ci"]));
    tailnet.balancer.route_to(stays).await?;
    tailnet.cluster.kill(leader).await?;
    tailnet.cluster.leader().await?;
    identity.provider.rotate_keys().await?;
    let rotated = identity.token(json!({})).await?;
    // The replica has the old key, and pauses between two fetches.
    let joins = async || identity.up(&second, &rotated).await.ok();
    wait::until("the new key is accepted", LIMIT, joins).await?;
    second.reach("first").await?;

    context.step("a withdrawn key and changed rules admit no workload");
    let third = Tailscaled::start(Program::Tailscale, &tailnet.client("third")).await?;
    identity.expect_refusal(&third, &token).await?;
    let line = format!("federated update -i {} --claim ref=v*", identity.id);
    let changed = tailnet.administer(&line).await?;
    ensure!(changed["subject"] == "repo:acme/*", "{changed}");
    identity.expect_refusal(&third, &rotated).await?;
    let line = format!("federated delete -i {}", identity.id);
    tailnet.administer(&line).await?;
    let tagged = identity.token(json!({"ref": "v1"})).await?;
    identity.expect_refusal(&third, &tagged).await?;

    expect_records(&tailnet, (leader + 1) % 3, &wrong).await?;
    for replica in tailnet.cluster.replicas() {
        let leaks = replica.count_lines(Mark::START, |line| line.contains(&token));
        ensure!(leaks == 0, "an ID token was logged");
    }
    Ok(())
}

/// Returns tokens with one fault each, and the cause that the audit log must name.
async fn wrong_tokens(identity: &Identity) -> Result<Vec<(String, &'static str)>> {
    let mut tokens = Vec::new();
    for (changes, cause) in [
        (json!({"iss": "https://other.example"}), "wrong issuer"),
        (json!({"aud": "other"}), "wrong audience"),
        (json!({"sub": "repo:other/app"}), "wrong subject"),
        (json!({"ref": "feature"}), "wrong claim ref"),
        (json!({"exp": now() - 120}), "the token expired"),
        (json!({"nbf": now() + 500}), "not valid before"),
    ] {
        tokens.push((identity.token(changes).await?, cause));
    }
    let valid = identity.token(json!({})).await?;
    let (signed, _) = valid.rsplit_once('.').context("no signature")?;
    let (_, other) = tokens[0].0.rsplit_once('.').context("no signature")?;
    tokens.push((format!("{signed}.{other}"), "wrong signature"));
    Ok(tokens)
}

async fn expect_records(tailnet: &Tailnet, replica: usize, wrong: &[(String, &str)]) -> Result<()> {
    let words = ["audit", "list", "--action", "workload.sign_in"];
    let recorded = async || {
        let records = tailnet.cluster.retry_command(replica, &words).await.ok()?;
        let text = records.to_string();
        let has_all = wrong.iter().all(|(_, cause)| text.contains(cause));
        has_all.then_some(())
    };
    wait::until("the audit log names each cause", LIMIT, recorded).await?;
    Ok(())
}

fn now() -> i64 {
    OffsetDateTime::now_utc().unix_timestamp()
}
