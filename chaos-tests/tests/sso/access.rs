//! The end of access on request, as official clients see it.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::network::netns;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::traffic::flow::Flow;
use hydrascale_kit::{Context, ssh, wait};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::time::timeout;

/// Shorter than the time after which a replica without a quorum sends its clients away.
const ACCESS: Duration = Duration::from_secs(20);
/// Time that a loaded machine may need to deliver the end.
const TOLERANCE: Duration = Duration::from_secs(3);

pub(crate) async fn ends_without_quorum(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = json!({
        "groups": {"group:prod": []},
        "tagOwners": {"tag:db": [], "tag:server": []},
        "grants": [
            {"src": ["group:prod"], "dst": ["tag:db", "tag:server"], "ip": ["*"]},
            {"src": ["alice@"], "dst": ["tag:server"], "ip": ["22"]},
        ],
        "ssh": [{"action": "accept", "src": ["group:prod"], "dst": ["tag:server"], "users": ["deploy"]}],
    });
    tailnet.set_policy(&policy).await?;
    tailnet.administer("access groups set prod").await?;
    let mut servers = Vec::new();
    for name in ["db", "server"] {
        let mut options = tailnet.client(name);
        options.auth_key = tailnet.create_key(&format!("--tags tag:{name}")).await?;
        let server = tailnet.join_through(0, &options).await?;
        if name == "server" {
            server.run("set --ssh").await?;
            netns::add_account("deploy", options.user, server.home())?;
        }
        servers.push(server);
    }
    let laptop = tailnet.join_through(0, &tailnet.client("laptop")).await?;
    laptop.reach("server").await?;

    context.step("the approver is warned, and all three kinds of connection work");
    let earliest = Instant::now() + ACCESS;
    let grant = format!("access grant alice prod --reason test --for {}s", ACCESS.as_secs());
    let granted = tailnet.administer(&grant).await?;
    let latest = Instant::now() + ACCESS + TOLERANCE;
    ensure!(granted.to_string().contains("can outlast"), "{granted}");
    let to_db = Flow::open(&laptop, "db").await?;
    let to_server = Flow::open(&laptop, "server").await?;
    let mut login = ssh::run(&laptop, "echo started; sleep 600")?;
    ssh::line_with(&login, "started").await?;

    context.step("the access ends on the last replica");
    tailnet.cluster.kill(1).await?;
    tailnet.cluster.kill(2).await?;
    ensure!(Instant::now() < earliest, "the access has ended before the quorum");
    ensure!(login.try_status().is_none(), "the SSH session has ended before the access");
    let last = to_db.last_byte().await?;
    let offset = last.saturating_duration_since(earliest);
    context.measured("last byte after the end of the access", format!("{offset:.0?}"));
    ensure!(last + TOLERANCE > earliest && last < latest, "ended after {offset:?}");
    // The client may close the connection before it has sent the reason.
    wait::until("the SSH session ends", TOLERANCE, async || login.try_status()).await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let api = laptop.local_api();
    let dialled = timeout(TOLERANCE, api.dial("server", listener.local_addr()?.port())).await;
    ensure!(!matches!(dialled, Ok(Ok(_))), "a new connection was accepted");
    ensure!(to_server.is_open(), "a connection between peers has ended: drop the warning");
    Ok(())
}
