//! Tests of the harness itself: the namespace has no route to the internet, routing rules match a
//! single user, and each driver starts its client, which sends the expected capability version.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use futures::FutureExt as _;
use hydrascale_kit::clients::{Ark, Caddy, ClientOptions, Forwarder};
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, Scenario, address, homes};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(60);
const USER: u32 = 2001;

pub(crate) fn group() -> Group {
    Group::new("harness").ci([
        Scenario::new(
            "the namespace has no route to the internet",
            LIMIT,
            &[],
            |_| no_way_out().boxed_local(),
        ),
        Scenario::new(
            "a pinned client can measure only one relay",
            LIMIT,
            &[],
            |_| pinned().boxed_local(),
        ),
        Scenario::new(
            "every client sends the expected capability version",
            LIMIT,
            &[
                Program::Caddy,
                Program::Forwarder,
                Program::ForwarderOld,
                Program::Ark,
            ],
            |context| capability_versions(context).boxed_local(),
        ),
    ])
}

async fn no_way_out() -> Result<()> {
    // A documentation address: no host has it, but with a route the attempt would time out instead
    // of failing at once.
    let outside = SocketAddr::from((Ipv4Addr::new(192, 0, 2, 1), 443));
    let dialled = timeout(Duration::from_secs(2), TcpStream::connect(outside)).await;
    let Ok(Err(refused)) = dialled else {
        bail!("the namespace has a route to the internet: {dialled:?}")
    };
    ensure!(
        refused.kind() == std::io::ErrorKind::NetworkUnreachable,
        "{refused}"
    );
    Ok(())
}

async fn pinned() -> Result<()> {
    homes::pin(USER, 0, 3)?;
    ensure!(can_send(USER, address::replica_ip(0), address::STUN_PORT).await?);
    ensure!(!can_send(USER, address::replica_ip(1), address::STUN_PORT).await?);
    ensure!(can_send(USER, address::replica_ip(1), address::RELAY_PORT).await?);
    ensure!(can_send(USER + 1, address::replica_ip(1), address::STUN_PORT).await?);
    homes::forbid_direct_paths(USER)?;
    ensure!(can_send(USER, address::replica_ip(0), address::STUN_PORT).await?);
    ensure!(!can_send(USER, address::replica_ip(0), 40_000).await?);
    Ok(())
}

/// Returns true if `user` can send a UDP datagram to this address.
async fn can_send(user: u32, to: Ipv4Addr, port: u16) -> Result<bool> {
    let send = format!("echo x > /dev/udp/{to}/{port}");
    let done = Command::new("bash")
        .args(["-c", &send])
        .uid(user)
        .gid(user)
        .output()
        .await?;
    Ok(done.status.success())
}

async fn capability_versions(context: Context) -> Result<()> {
    // A separate listener for each client: a killed client may have sent another connection attempt
    // before.
    let begin = async |hostname: &str| {
        let control = TcpListener::bind((address::BALANCER_IP, 0)).await?;
        let launch = ClientOptions {
            hostname: hostname.to_owned(),
            control_url: format!("http://{}", control.local_addr()?),
            auth_key: "none".to_owned(),
            user: USER,
            scratch: context.scratch().to_owned(),
        };
        Ok::<_, anyhow::Error>((control, launch))
    };
    let (control, launch) = begin("caddy").await?;
    let caddy = Caddy::start(&launch, &[])?;
    ensure!(asked_version(&control).await? == 130);
    drop(caddy);
    let (control, launch) = begin("new").await?;
    let forwarder = Forwarder::start(Program::Forwarder, &launch, "peer", 15_001).await?;
    ensure!(asked_version(&control).await? == 122);
    drop(forwarder);
    let (control, launch) = begin("old").await?;
    let old = Forwarder::start(Program::ForwarderOld, &launch, "peer", 15_002).await?;
    ensure!(asked_version(&control).await? == 82);
    drop(old);
    let (control, launch) = begin("ark").await?;
    tokio::select! {
        started = Ark::start(&launch) => bail!("no request for /key; started: {}", started.is_ok()),
        version = asked_version(&control) => ensure!(version? == 142),
    }
    Ok(())
}

/// Returns the capability version in the next request for `/key`.
async fn asked_version(control: &TcpListener) -> Result<u16> {
    let (mut client, _) = timeout(Duration::from_secs(20), control.accept()).await??;
    let mut asked = vec![0; 1024];
    let len = client.read(&mut asked).await?;
    client
        .write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
        .await?;
    let asked = String::from_utf8_lossy(asked.get(..len).unwrap_or_default()).into_owned();
    let version = asked
        .split("/key?v=")
        .nth(1)
        .and_then(|rest| rest.split(' ').next());
    let version = version.with_context(|| format!("not a request for /key: {asked}"))?;
    Ok(version.parse()?)
}
