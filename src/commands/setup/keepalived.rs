//! The keepalived that moves the floating address to a host whose HAProxy works.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context as _, ensure};
use hydrascale_cli::Output;
use hydrascale_config::{Config, KEEPALIVED_DIR};
use hydrascale_server::holds_address;
use ipnet::IpNet;
use tokio::time::{Instant, sleep};

use super::generated::{read_unedited, with_header};
use super::host::{Access, Host, systemctl};
use super::lan::Interface;
use super::{balancer, lan, vrrp};

const PROGRAM: &str = "/usr/sbin/keepalived";
const UNIT: &str = "hydrascale-keepalived";
const FILE: &str = "keepalived.conf";
const TEMPLATE: &str = include_str!("keepalived.conf");
/// Time in which a keepalived without competitors takes the address, with a margin for a busy host.
const TAKEOVER_LIMIT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Checks that this host can take `address`, and returns the interface for it.
pub(super) fn check(address: IpAddr) -> anyhow::Result<Interface> {
    ensure!(
        Path::new(PROGRAM).exists(),
        "the floating address {address} needs {PROGRAM}; install the package keepalived, and \
         repeat the command"
    );
    lan::interface_for(address)
}

/// Makes keepalived run with the floating address of `config`, or stops it if there is none.
pub(super) fn install(host: &Host, config: &Config, out: &mut Output<'_>) -> anyhow::Result<()> {
    let path = host.path(FILE);
    let name = path.display();
    let has_unit = host.has_unit(UNIT);
    let Some(address) = config.listeners.floating_address else {
        if read_unedited(&path)?.is_some() {
            if has_unit {
                systemctl(&["disable", "--now"], UNIT)?;
            }
            fs::remove_file(&path).with_context(|| format!("cannot remove {name}"))?;
            out.note(&format!("Removed {name}, because floating_address is not set"));
        }
        return Ok(());
    };
    let program = env::current_exe().context("cannot find the path of this program")?;
    let port = balancer::installed_statistics_port(host)?;
    let interface = check(address)?;
    let installed = read_unedited(&path)?;
    // A host that has the address does not hear its own advertisements.
    let router_id = match installed.as_deref().and_then(|text| router_id_in(text, address)) {
        Some(id) => id,
        None => vrrp::router_id(address, &interface)?,
    };
    let text = render(address, &interface.name, router_id, &program, port, config);
    if installed.as_ref() != Some(&text) {
        if has_unit {
            systemctl(&["stop"], UNIT)?;
        }
        host.write(&path, &text, Access::Public)?;
        out.note(&format!("Wrote {name}"));
    }
    if has_unit {
        systemctl(&["enable", "--now"], UNIT)?;
    } else {
        out.note(&format!(
            "Keep this running:\n  mkdir -p {KEEPALIVED_DIR}; {PROGRAM} --dont-fork --vrrp \
             --use-file {name} --pid {KEEPALIVED_DIR}/main.pid --vrrp_pid {KEEPALIVED_DIR}/vrrp.pid"
        ));
    }
    Ok(())
}

/// Like [`install`], but only warns, because the replica is useful without keepalived. Returns true
/// if it has succeeded.
pub(super) fn try_install(host: &Host, config: &Config, out: &mut Output<'_>) -> bool {
    let result = install(host, config, out);
    if let Err(error) = &result {
        out.note(&format!("warning: keepalived was not set up: {error:#}"));
    }
    result.is_ok()
}

/// Starts the keepalived of the first host, and waits until the certificate authority can reach it.
pub(super) async fn start_first(host: &Host, config: &Config, out: &mut Output<'_>) {
    let Some(address) = config.listeners.floating_address else { return };
    if !try_install(host, config, out) || !host.has_unit(UNIT) {
        return;
    }
    let deadline = Instant::now() + TAKEOVER_LIMIT;
    while !holds_address(address) {
        if Instant::now() >= deadline {
            let remedy = format!("see `journalctl -u {UNIT}`");
            return out.note(&format!("warning: this host has not taken {address}; {remedy}"));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the router ID in a file that [`render`] has written for `address`.
pub(super) fn router_id_in(text: &str, address: IpAddr) -> Option<u8> {
    let lines = || text.lines().map(str::trim);
    lines().find(|line| *line == IpNet::from(address).to_string())?;
    lines().find_map(|line| line.strip_prefix("virtual_router_id ")?.parse().ok())
}

pub(super) fn render(
    address: IpAddr,
    interface: &str,
    router_id: u8,
    program: &Path,
    statistics_port: u16,
    config: &Config,
) -> String {
    let tickle = format!(
        "'{}' setup tickle {} '{}'",
        program.display(),
        SocketAddr::new(address, config.server_url.port()),
        config.floating_clients_file().display()
    );
    // With the longest prefix, the host's own connections never start from the address.
    let body = TEMPLATE
        .replace("ADDRESS", &IpNet::from(address).to_string())
        .replace("ROUTER_ID", &router_id.to_string())
        .replace("STATISTICS_PORT", &statistics_port.to_string())
        .replace("INTERFACE", interface)
        .replace("TICKLE", &tickle);
    with_header(&body)
}
