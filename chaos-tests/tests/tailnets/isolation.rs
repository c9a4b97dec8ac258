//! Two tailnets with equal addresses and subnet routes, and a laptop that has a profile in each.

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::network::netns::ip;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use serde_json::json;

use super::commands::{create_tailnet, text};
use super::relay;
use crate::tailscaled::routes::{GREETING, Host};

const SUBNET: &str = "10.77.0.0/24";
/// Addresses of the router and of the laptop, in both tailnets.
const ROUTER: &str = "100.64.0.1";
const LAPTOP: &str = "100.64.0.2";

/// One of the two tailnets.
struct Side {
    /// Name of the tailnet, and of the laptop's profile.
    name: &'static str,
    domain: &'static str,
    key: String,
    router: Tailscaled,
    /// Host in the subnet that only this router can reach.
    host: Host,
}

pub(super) async fn equal_addresses(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let laptop = Tailscaled::start(Program::Tailscale, &tailnet.client("laptop")).await?;
    let sides = start_sides(&context, &mut tailnet, &laptop).await?;
    let third_key = create_tailnet(&tailnet.cluster, "third").await?;
    check_both(&laptop, &sides).await?;

    tailnet.kill_leader().await?;
    check_changes_arrive(&mut tailnet, &sides, "killed").await?;
    let laptop = forget_former_relays(laptop).await?;
    check_both(&laptop, &sides).await?;
    context.step("frames are sent to the keys of other tailnets");
    let running = Vec::from_iter(tailnet.cluster.running().map(|(_, replica)| replica));
    let keys = [&sides[0].key, &sides[1].key, &third_key].map(String::as_str);
    relay::check_frames_stay([running[0], running[1]], &keys).await?;

    tailnet.restore_from_backup().await?;
    context.step("the backup is restored");
    check_changes_arrive(&mut tailnet, &sides, "restored").await?;
    let laptop = forget_former_relays(laptop).await?;
    check_both(&laptop, &sides).await
}

async fn start_sides(
    context: &Context,
    tailnet: &mut Tailnet,
    laptop: &Tailscaled,
) -> Result<[Side; 2]> {
    let first = tailnet.client("default-router");
    let additional = ClientOptions {
        auth_key: create_tailnet(&tailnet.cluster, "staging").await?,
        ..tailnet.client("staging-router")
    };
    stop_netmap_caches(tailnet, context).await?;
    let [one, other] = [
        start_host("10.77.0.7", laptop, &additional).await?,
        start_host("10.77.0.8", laptop, &first).await?,
    ];
    Ok([
        Side::start(tailnet, "default", "tail.test", first, one, laptop).await?,
        Side::start(tailnet, "staging", "staging.ts.internal", additional, other, laptop).await?,
    ])
}

/// After a switch, client 1.102 can fail to reach a node whose address a peer in the former tailnet
/// also has, if that peer stores its netmap. The guide recommends this attribute.
async fn stop_netmap_caches(tailnet: &mut Tailnet, context: &Context) -> Result<()> {
    let file = context.scratch().join("policy.json");
    let policy = json!({
        "grants": [{"src": ["*"], "dst": ["*", SUBNET], "ip": ["*"]}],
        "nodeAttrs": [{"target": ["*"], "attr": ["disable-cache-network-maps"]}],
    });
    std::fs::write(&file, policy.to_string())?;
    for name in ["default", "staging"] {
        let line = format!("policy set -f {} --tailnet {name}", file.display());
        tailnet.administer(&line).await?;
    }
    Ok(())
}

/// After a switch back to a profile, client 1.102 does not follow a former peer to a new relay,
/// although its netmap has that relay. A restart fixes that.
async fn forget_former_relays(laptop: Tailscaled) -> Result<Tailscaled> {
    laptop.restart(Program::Tailscale).await
}

/// Starts a host to which neither the laptop nor the router of the other tailnet has a route.
async fn start_host(address: &str, laptop: &Tailscaled, other: &ClientOptions) -> Result<Host> {
    let user = other.user;
    ip(&format!("rule add pref 10 uidrange {user}-{user} to {address} unreachable"))?;
    Host::start(address, laptop.user()).await
}

impl Side {
    /// Joins the router and the laptop. Both profiles have the same URL and the same user name.
    async fn start(
        tailnet: &mut Tailnet,
        name: &'static str,
        domain: &'static str,
        options: ClientOptions,
        host: Host,
        laptop: &Tailscaled,
    ) -> Result<Self> {
        let flags = format!("--advertise-routes={SUBNET}");
        let router = tailnet.join_with(Program::Tailscale, &options, &flags).await?;
        let approve = format!("nodes approve-routes {ROUTER} --add {SUBNET} --tailnet {name}");
        tailnet.administer(&approve).await?;
        let (url, key) = (options.control_url, options.auth_key);
        let flags = format!("--hostname=laptop --accept-routes --nickname={name}");
        let login = format!("login --login-server={url} --auth-key={key} {flags}");
        laptop.run(&login).await?;
        Ok(Self { name, domain, key, router, host })
    }

    fn router_name(&self) -> String {
        format!("{}.{}", self.router.hostname(), self.domain)
    }

    /// Checks that the laptop's packets for the router and the subnet arrive in this tailnet.
    async fn check_packets(&self, laptop: &Tailscaled, other: &Self) -> Result<()> {
        laptop.resolve(&self.router_name(), ROUTER).await?;
        laptop.expect("ip -4", LAPTOP).await?;
        laptop.reach(ROUTER).await?;
        laptop.expect(&self.host.connect, GREETING).await?;
        other.host.is_hidden_from(laptop).await
    }

    /// Checks that a client of this tailnet knows no name and no key of the other one.
    async fn check_names(&self, client: &Tailscaled, other: &Self) -> Result<()> {
        let foreign_key = text(&other.router.status().await?["Self"]["PublicKey"])?;
        let netmap = client.run("debug netmap").await?;
        let foreign = other.router.hostname();
        ensure!(netmap.contains(&self.router_name()), "{netmap}");
        for secret in [foreign, other.domain, &foreign_key] {
            ensure!(!netmap.contains(secret), "{secret} is in {netmap}");
        }
        let query = format!("dns query {foreign}.{} A", self.domain);
        let answer = client.run(&query).await?;
        ensure!(answer.contains("RCodeNameError"), "{answer}");
        Ok(())
    }
}

/// Switches the laptop to each tailnet, and checks what it reaches there.
async fn check_both(laptop: &Tailscaled, [first, additional]: &[Side; 2]) -> Result<()> {
    for (own, other) in [(first, additional), (additional, first)] {
        laptop.run(&format!("switch {}", own.name)).await?;
        let checked = async {
            own.check_packets(laptop, other).await?;
            own.check_names(laptop, other).await?;
            own.check_names(&own.router, other).await
        };
        checked.await.with_context(|| format!("in {}", own.name))?;
    }
    Ok(())
}

/// Gives one name another address in each tailnet, and waits until the routers resolve it.
async fn check_changes_arrive(tailnet: &mut Tailnet, sides: &[Side; 2], label: &str) -> Result<()> {
    let name = format!("{label}.example.com");
    for (side, address) in sides.iter().zip(["192.0.2.1", "192.0.2.2"]) {
        let add = format!("dns add {name} {address} --tailnet {}", side.name);
        tailnet.administer(&add).await?;
        side.router.expect("debug netmap", &name).await?;
        side.router.resolve(&name, address).await?;
        side.router.check_registered_once()?;
    }
    Ok(())
}
