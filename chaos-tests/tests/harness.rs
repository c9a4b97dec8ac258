//! Tests of the harness itself: the namespace has no route to the internet, and routing rules match
//! a single user.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use futures::FutureExt as _;
use hydrascale_kit::network::address;
use hydrascale_kit::{Group, Scenario, homes};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(60);
const USER: u32 = 2001;

pub(crate) fn group() -> Group {
    Group::new("harness").test([
        Scenario::new("the namespace has no route to the internet", LIMIT, &[], |_| {
            no_way_out().boxed_local()
        }),
        Scenario::new("a pinned client can measure only one relay", LIMIT, &[], |_| {
            pinned().boxed_local()
        }),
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
    ensure!(refused.kind() == std::io::ErrorKind::NetworkUnreachable, "{refused}");
    Ok(())
}

async fn pinned() -> Result<()> {
    homes::pin(USER, 0)?;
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
    let done = Command::new("bash").args(["-c", &send]).uid(user).gid(user).output().await?;
    Ok(done.status.success())
}
