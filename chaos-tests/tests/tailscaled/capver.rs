//! Capability versions newer than any official client under test, with our protocol client.

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::noise::{
    CAPVER, Connection, Identity, MapStream, Registration, fetch_server_key,
};
use serde_json::Value;

use crate::tailscaled::tailnet::Tailnet;

pub(crate) async fn newest(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let leader = tailnet.cluster.leader().await?;
    let (second, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let [peer, viewer] = [(); 2].map(|()| Identity::generate(&mut rand::rng()));
    let (_old, map) = connect(&tailnet, leader, &peer, 145).await?;
    let id = map["Node"]["StableTailnetID"].as_str().context("there is no tailnet id")?;
    let (mut stream, map) = connect(&tailnet, second, &viewer, CAPVER).await?;
    ensure!(map["Peers"][0]["Cap"] == 145, "{map}");
    ensure!(map["Node"]["StableTailnetID"] == id, "{map}");
    ensure!(map["Node"]["CapMap"].get("cache-network-maps").is_some());

    tailnet.cluster.kill(leader).await?;
    tailnet.cluster.leader().await?;
    for (replica, capver) in [(third, CAPVER), (second, 151)] {
        context.step(&format!("the peer restarts with version {capver}"));
        let (_open, map) = connect(&tailnet, replica, &peer, capver).await?;
        ensure!(map["Peers"][0]["Cap"] == CAPVER, "{map}");
        stream.until(|delta| delta["PeersChanged"][0]["Cap"] == capver).await?;
    }

    tailnet.restore_from_backup().await?;
    let (_, map) = connect(&tailnet, 0, &viewer, CAPVER).await?;
    ensure!(map["Node"]["StableTailnetID"] == id, "{map}");
    Ok(())
}

/// Starts a client at a replica; returns its map stream and its full map.
async fn connect(
    tailnet: &Tailnet,
    replica: usize,
    identity: &Identity,
    capver: u16,
) -> Result<(MapStream, Value)> {
    let server = tailnet.cluster.replica(replica)?.client_address();
    let key = fetch_server_key(server).await?;
    let mut connection = Connection::open(server, &key, identity, capver).await?;
    let options = tailnet.client("device");
    let registration = Registration {
        auth_key: options.auth_key,
        hostname: options.hostname,
        ..Registration::default()
    };
    let answer = connection.register(&registration).await?;
    ensure!(answer.authorized, "not registered: {}", answer.error);
    let mut stream = connection.stream(&registration.hostname).await?;
    let map = stream.next().await?.context("there is no full map")?;
    Ok((stream, map))
}
