//! Provisioning by SCIM, and the time in which it closes open connections.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::program::Program;
use hydrascale_kit::sso::Sso;
use hydrascale_kit::traffic::flow::Flow;
use hydrascale_kit::{Context, wait};
use serde_json::{Value, json};

const TOKEN: &str = "a-token-of-the-scenario-0123456789";
/// Longest time from a request to the last byte of a connection.
const CUT_LIMIT: Duration = Duration::from_secs(1);
const WAIT_LIMIT: Duration = Duration::from_secs(90);

/// A laptop of the user and a server, with their map streams on the same replica.
type Pair = (Tailscaled, Tailscaled);

pub(crate) async fn cuts(context: Context) -> Result<()> {
    let mut sso = start(&context, "").await?;
    let carol = json!({"userName": "c.lee", "externalId": "carol"});
    let id = create(&sso, "Users", carol).await?;
    let user = format!("Users/{id}");
    let ops = json!({"displayName": "ops", "members": [{"value": id}]});
    let group = format!("Groups/{}", create(&sso, "Groups", ops).await?);
    let pairs = join_pairs(&mut sso).await?;
    let member = |op| patch(op, "members", json!([{"value": id}]));
    for (step, path, change, undo) in [
        ("removal from the group", &group, member("Remove"), member("Add")),
        ("deactivation", &user, active("False"), active("True")),
    ] {
        let connections = connect(&pairs).await?;
        let since = Instant::now();
        send(&sso, 1, "PATCH", path, &change).await?;
        expect_cuts(&context, step, connections, since, None).await?;
        send(&sso, 2, "PATCH", path, &undo).await?;
    }
    sso.tailnet.kill_leader().await?;
    let leader = sso.tailnet.cluster.leader().await?;
    send(&sso, leader, "DELETE", &user, &Value::Null).await?;
    expect_suspended(&pairs).await
}

/// The replica that is cut off refuses requests and hands its clients to the others.
pub(crate) async fn partition(context: Context) -> Result<()> {
    let sso = &mut start(&context, ", required: false").await?;
    let pairs = &join_pairs(sso).await?;
    let carol = json!({"userName": "carol@example.com"});
    let user = &format!("Users/{}", create(sso, "Users", carol).await?);
    let leader = sso.tailnet.cluster.leader().await?;
    let alone = (leader + 1) % 3;
    let connections = connect(pairs).await?;
    sso.tailnet.cut_off(Some(alone))?;
    let since = Instant::now();
    send(sso, leader, "PATCH", user, &active("False")).await?;
    let step = format!("deactivation with replica {alone} cut off");
    expect_cuts(&context, &step, connections, since, Some(alone)).await?;
    let refused = send(sso, alone, "PATCH", user, &active("True")).await;
    ensure!(refused.is_err_and(|error| error.to_string().starts_with("503")));
    sso.tailnet.cut_off(None)?;
    let read = async || send(sso, alone, "GET", user, &Value::Null).await.ok();
    let (user, _) = wait::until("the replica has caught up", WAIT_LIMIT, read).await?;
    ensure!(user["active"] == false, "{user}");
    expect_suspended(pairs).await
}

async fn expect_suspended(pairs: &[Pair]) -> Result<()> {
    for (laptop, _) in pairs {
        laptop.expect("status", "has deactivated").await?;
    }
    Ok(())
}

pub(crate) async fn before_login(context: Context) -> Result<()> {
    let mut sso = start(&context, "").await?;
    let dave = json!({"userName": "Dave@example.com", "active": false});
    let dave = format!("Users/{}", create(&sso, "Users", dave).await?);
    sso.provider.set_claim("erin", "oid", "5e1f")?;
    let erin = json!({"userName": "e.kim", "externalId": "5e1f"});
    let erin = create(&sso, "Users", erin).await?;
    let ops = json!({"displayName": "ops", "members": [{"value": erin}]});
    create(&sso, "Groups", ops).await?;
    for account in ["dave", "stranger"] {
        let (_client, url) = sso.begin(account, "").await?;
        sso.browser.forget().await?;
        let page = sso.browser.sign_in(&url, account).await?;
        page.expect(403, "suspended")?;
    }
    send(&sso, 1, "PATCH", &dave, &active("True")).await?;
    sso.tailnet.kill_leader().await?;
    sso.join("desktop", "dave", "").await?;
    let server = sso.tailnet.join("server", "").await?;
    let laptop = sso.join("laptop", "erin", "").await?;
    connect(&[(laptop, server)]).await.map(drop)
}

/// Starts a tailnet in which the group `ops` reaches the nodes of `alice`.
async fn start(context: &Context, more_keys: &str) -> Result<Sso> {
    let file = context.scratch().join("scim.token");
    std::fs::write(&file, TOKEN)?;
    let lines = format!("\n  scim: {{token_path: {file:?}{more_keys}}}");
    let options = Options { proxied: true, ..Options::default() };
    let mut sso = Sso::start_with(context, &lines, options).await?;
    let grant = json!({"src": ["group:ops@default"], "dst": ["alice@"], "ip": ["*"]});
    sso.tailnet.set_policy(&json!({"grants": [grant]})).await?;
    Ok(sso)
}

/// Returns one pair for each replica. The logins claim the group `ops`.
async fn join_pairs(sso: &mut Sso) -> Result<Vec<Pair>> {
    sso.provider.set_groups("carol", &["ops"])?;
    let mut pairs = Vec::new();
    for replica in 0..3 {
        sso.tailnet.balancer.route_to(|index| index == replica).await?;
        let options = sso.tailnet.client(&format!("server-{replica}"));
        let server = Tailscaled::start(Program::Tailscale, &options).await?;
        server.up(&format!("--auth-key={}", options.auth_key)).await?;
        let (laptop, url) = sso.begin(&format!("laptop-{replica}"), "").await?;
        sso.confirm(&url, "carol").await?;
        laptop.expect_state("Running").await?;
        pairs.push((laptop, server));
    }
    for replica in sso.tailnet.cluster.replicas() {
        let streams = replica.metric("hydrascale_map_streams").await?;
        ensure!(streams == 2.0, "{}: {streams} map streams", replica.name());
    }
    Ok(pairs)
}

/// Opens a connection in each pair.
async fn connect(pairs: &[Pair]) -> Result<Vec<Flow>> {
    let mut flows = Vec::new();
    for (laptop, server) in pairs {
        flows.push(Flow::open(laptop, server.hostname()).await?);
    }
    Ok(flows)
}

async fn expect_cuts(
    context: &Context,
    step: &str,
    connections: Vec<Flow>,
    since: Instant,
    alone: Option<usize>,
) -> Result<()> {
    for (replica, flow) in connections.into_iter().enumerate() {
        let last = flow.last_byte().await.context(step.to_owned())?;
        ensure!(last + CUT_LIMIT / 4 > since, "{step}: ended before the request");
        let time = last.saturating_duration_since(since);
        let name = format!("{step}, last byte on replica {replica}");
        context.measured(&name, format!("{time:.0?}"));
        ensure!(time <= CUT_LIMIT || alone == Some(replica), "{step}: {time:?}");
    }
    Ok(())
}

fn active(value: &str) -> Value {
    patch("Replace", "active", value.into())
}

fn patch(op: &str, path: &str, value: Value) -> Value {
    json!({"Operations": [{"op": op, "path": path, "value": value}]})
}

async fn create(sso: &Sso, path: &str, resource: Value) -> Result<String> {
    let created = send(sso, 0, "POST", path, &resource).await?;
    Ok(created["id"].as_str().context("there is no id")?.to_owned())
}

async fn send(sso: &Sso, replica: usize, method: &str, path: &str, body: &Value) -> Result<Value> {
    let address = sso.tailnet.cluster.replica(replica)?.client_address();
    // Loading the certificates of the system would add to the measured time.
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
    let request = client.request(method.parse()?, format!("http://{address}/scim/v2/{path}"));
    let response = request.bearer_auth(TOKEN).body(body.to_string()).send().await?;
    let status = response.status();
    let text = response.text().await?;
    ensure!(status.is_success(), "{status}: {method} {path}: {text}");
    Ok(serde_json::from_str(&text).unwrap_or_default())
}
