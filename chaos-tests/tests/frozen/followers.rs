//! Clients without direct paths at two followers that reach the leader, but not each other.

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;

use crate::frozen::observe::{reach_each_other, until};

/// Region of the first replica. With one home for both, no client opens a connection for its peer.
const HOME_REGION: u16 = 900;

pub(crate) async fn broken_link(context: Context) -> Result<()> {
    let options = Options { balanced_relays: true, proxied: true, ..Options::PRODUCTION };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let leader = tailnet.cluster.leader().await?;
    let (one, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let laptop = join(&tailnet, "laptop", one).await?;
    let server = join(&tailnet, "server", other).await?;
    tailnet.balancer.route_to(|_| false).await?;
    let is_relayed = async || reach_each_other(&laptop, &server).await;
    until("the clients reach each other", is_relayed).await?;

    tailnet.links()?.block(&[(one, other), (other, one)].into());
    let took = until("the clients reach each other again", is_relayed).await?;
    context.measured("relayed traffic after the link failed", format!("{took:.1?}"));
    let leader = tailnet.cluster.replica(leader)?;
    let passed = leader.metric("derp_packets_forwarded_out_total").await?;
    ensure!(passed > 0.0, "no packet has passed through the leader");
    tailnet.cluster.check_alive()
}

/// Joins a client without direct paths whose connections all end at one replica.
async fn join(tailnet: &Tailnet, hostname: &str, replica: usize) -> Result<Tailscaled> {
    let options = tailnet.client(hostname).relay_only()?;
    tailnet.balancer.route_to(|index| index == replica).await?;
    let client = Tailscaled::start(Program::Tailscale, &options).await?;
    client.run(&format!("debug force-prefer-derp {HOME_REGION}")).await?;
    client.up(&format!("--auth-key={}", options.auth_key)).await?;
    let replica = tailnet.cluster.replica(replica)?;
    let is_home = async || {
        let homes = replica.metric("derp_current_home_connections").await;
        homes.is_ok_and(|count| count > 0.0)
    };
    until("the client is at its relay", is_home).await?;
    Ok(client)
}
