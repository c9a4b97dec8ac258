//! Replica of the demo: directory, configuration and process.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::bail;
use hydrascale_config::{Config, Environment};
use serde_json::Value;
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

/// Interval of status checks during the start.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SOCKET: &str = "replica.sock";

/// Replica that runs as a separate process.
pub(super) struct DemoReplica {
    /// `r1`, `r2`, ...
    pub(super) name: String,
    /// Directory with the configuration, data, socket and log.
    pub(super) dir: PathBuf,
    /// Address of the client port.
    pub(super) client_addr: SocketAddr,
    process: Option<Child>,
}

impl DemoReplica {
    /// Writes the configuration of replica `number` into its directory below `parent`, and adds its
    /// addresses to `taken`.
    pub(super) fn prepare(
        parent: &Path,
        number: usize,
        server_url: &str,
        taken: &mut BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        let name = format!("r{number}");
        let dir = parent.join(&name);
        fs::create_dir_all(&dir)?;
        let path = dir.join("config.yaml");
        let addrs = match Addresses::read(&path) {
            Some(addrs) => addrs,
            None => Addresses::choose(taken)?,
        };
        taken.extend(addrs.all());
        fs::write(path, config_text(&name, &dir, &addrs, server_url))?;
        Ok(Self { name, dir, client_addr: addrs.client, process: None })
    }

    pub(super) fn config_path(&self) -> PathBuf {
        self.dir.join("config.yaml")
    }

    pub(super) fn socket_path(&self) -> PathBuf {
        self.dir.join(SOCKET)
    }

    pub(super) fn log_path(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// Returns true if the replica has no data yet.
    pub(super) fn is_new(&self) -> bool {
        !self.dir.join("data").exists()
    }

    /// Runs a command of the program against this replica and returns its JSON output.
    pub(super) async fn command(&self, program: &Path, args: &[&str]) -> anyhow::Result<Value> {
        super::program::run(program, &self.config_path(), args).await
    }

    /// Waits until the replica has joined the cluster and answers requests.
    pub(super) async fn wait_ready(&mut self, program: &Path) -> anyhow::Result<()> {
        while self.command(program, &["health"]).await.is_err() {
            self.check_running()?;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns an error if the process has stopped by itself.
    pub(super) fn check_running(&mut self) -> anyhow::Result<()> {
        if self.process.is_some() && self.pid().is_none() {
            bail!("replica {} has stopped; see its log {}", self.name, self.log_path().display());
        }
        Ok(())
    }

    /// Writes the token with which the replica joins when it starts.
    pub(super) fn store_join_token(&self, token: &str) -> io::Result<()> {
        fs::write(self.dir.join("join-token"), token)
    }

    /// Starts `hydrascale serve` with its output appended to the log file.
    pub(super) fn start(&mut self, program: &Path) -> io::Result<()> {
        let log = fs::File::options().create(true).append(true).open(self.log_path())?;
        let child = Command::new(program)
            .arg("serve")
            .arg("--config")
            .arg(self.config_path())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            // Ctrl-C in the terminal signals only the demo, which then drains the replicas.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        self.process = Some(child);
        Ok(())
    }

    /// Returns the process id; `None` if the process is not running.
    pub(super) fn pid(&mut self) -> Option<u32> {
        let child = self.process.as_mut()?;
        match child.try_wait() {
            Ok(None) => child.id(),
            Ok(Some(_)) | Err(_) => None,
        }
    }

    /// Returns true if the process exists and no signal, such as SIGSTOP, has frozen it.
    pub(super) fn is_running(&mut self) -> bool {
        self.pid().is_some_and(|pid| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
            !status.contains("\nState:\tT")
        })
    }

    /// Kills the process with SIGKILL, as a crash would.
    pub(super) async fn kill(&mut self) -> io::Result<()> {
        match &mut self.process {
            Some(child) => child.kill().await,
            None => Ok(()),
        }
    }

    /// Stops the process with SIGTERM, which drains the replica; kills it after `limit`.
    pub(super) async fn stop(&mut self, limit: Duration) {
        let Some(pid) = self.pid() else { return };
        let sent = Command::new("kill")
            .arg("-TERM")
            .arg(pid.to_string())
            // A second Ctrl-C must not terminate the `kill` command.
            .process_group(0)
            .status()
            .await;
        let Some(child) = self.process.as_mut() else {
            return;
        };
        if sent.is_err() || timeout(limit, child.wait()).await.is_err() {
            // The process may have ended by itself in the meantime.
            let _ = child.kill().await;
        }
    }
}

/// Addresses of a replica. Their ports stay the same when the demo starts again with the same
/// directory, because the replicas look for each other at the addresses that they know.
struct Addresses {
    client: SocketAddr,
    metrics: SocketAddr,
    peer: SocketAddr,
    relay: SocketAddr,
    stun: SocketAddr,
}

impl Addresses {
    /// Reads the addresses from the configuration of an earlier demo; `None` if there is none.
    fn read(config: &Path) -> Option<Self> {
        if !config.exists() {
            return None;
        }
        let config = Config::load(&Environment::default(), Some(config)).ok()?;
        Some(Self {
            client: config.listeners.client,
            metrics: config.listeners.metrics?,
            peer: config.cluster.peer_listen,
            relay: config.derp.listen?,
            stun: config.derp.stun_listen,
        })
    }

    /// Chooses addresses that are free at the moment. Those in `taken` also look free, because
    /// their replicas have not started yet.
    fn choose(taken: &BTreeSet<SocketAddr>) -> io::Result<Self> {
        let tcp = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        // The sockets stay open, so that the kernel offers no port twice.
        let mut rejected = Vec::new();
        loop {
            let [client, metrics, peer, relay] = [tcp()?, tcp()?, tcp()?, tcp()?];
            let stun = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
            let addrs = Self {
                client: client.local_addr()?,
                metrics: metrics.local_addr()?,
                peer: peer.local_addr()?,
                relay: relay.local_addr()?,
                stun: stun.local_addr()?,
            };
            if addrs.all().iter().all(|addr| !taken.contains(addr)) {
                return Ok(addrs);
            }
            rejected.push((client, metrics, peer, relay, stun));
        }
    }

    const fn all(&self) -> [SocketAddr; 5] {
        [self.client, self.metrics, self.peer, self.relay, self.stun]
    }
}

/// Returns the address at which clients reach the demo, so that they can also reach its relays.
fn relay_ip(server_url: &str) -> Ipv4Addr {
    let addr = server_url.trim_start_matches("http://").parse::<SocketAddrV4>().ok();
    addr.map(|addr| *addr.ip()).filter(|ip| !ip.is_unspecified()).unwrap_or(Ipv4Addr::LOCALHOST)
}

/// Returns a minimal configuration for a replica. Only its relay can be outside loopback.
fn config_text(name: &str, dir: &Path, addrs: &Addresses, server_url: &str) -> String {
    let Addresses { client, metrics, peer, relay, stun } = addrs;
    let ip = relay_ip(server_url);
    let [relay, stun] = [relay, stun].map(|addr| SocketAddrV4::new(ip, addr.port()));
    let dir = dir.display();
    let token = if name == "r1" { "" } else { "\n  join_token_file: join-token" };
    format!(
        "# Replica {name} of `hydrascale demo`.
server_url: {server_url}
listen_addr: {client}
proxy_protocol:
  client: [127.0.0.1]
metrics_listen_addr: {metrics}
unix_socket: {dir}/{SOCKET}
unix_socket_permission: \"0700\"
prefixes:
  v4: 100.64.0.0/10
  v6: fd7a:115c:a1e0::/48
dns:
  magic_dns: true
  base_domain: demo.internal
  override_local_dns: false
derp:
  server:
    stun_listen_addr: {stun}
log:
  level: info
cluster:
  data_dir: data
  replica_name: {name}
  peer_listen_addr: {peer}
  peer_advertise_addr: {peer}{token}
  derp:
    listen_addr: {relay}
    public_host: {ip}
    public_ipv4: {ip}
    insecure_for_tests: true
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Demo;

    #[tokio::test]
    async fn restart_replaces_a_frozen_replica() {
        let dir = tempfile::tempdir().unwrap();
        let mut demo = Demo::prepare(dir.path(), 1, "http://127.0.0.1:8080").unwrap();
        demo.program = "true".into();
        let child = Command::new("sh").args(["-c", "kill -STOP $$"]).kill_on_drop(true).spawn();
        demo.replicas[0].process = Some(child.unwrap());
        while demo.replicas[0].is_running() {
            tokio::task::yield_now().await;
        }
        let frozen = demo.replicas[0].pid().unwrap();
        assert_eq!(demo.restart().await.unwrap(), "Started r1.");
        assert!(!Path::new(&format!("/proc/{frozen}")).exists());
    }

    #[test]
    fn no_two_replicas_get_the_same_port() {
        let dir = tempfile::tempdir().unwrap();
        // With this many replicas, the kernel almost always offers some port twice.
        let demo = Demo::prepare(dir.path(), 80, "http://127.0.0.1:8080").unwrap();
        let mut seen = BTreeSet::<SocketAddr>::new();
        for replica in &demo.replicas {
            let addrs = Addresses::read(&replica.config_path()).unwrap().all();
            assert!(addrs.iter().all(|addr| !seen.contains(addr)), "{addrs:?}");
            seen.extend(addrs);
        }
    }

    #[test]
    fn a_replica_keeps_its_addresses_when_the_demo_starts_again() {
        let dir = tempfile::tempdir().unwrap();
        let prepare = |url: &str| {
            let replica = DemoReplica::prepare(dir.path(), 2, url, &mut BTreeSet::new()).unwrap();
            let config = Config::load(&Environment::default(), Some(&replica.config_path()));
            (replica.client_addr, config.unwrap())
        };
        let (first_addr, first) = prepare("http://127.0.0.1:8080");
        let (second_addr, second) = prepare("http://127.0.0.1:8081");
        assert_eq!(first_addr, second_addr);
        assert_eq!(first.cluster, second.cluster);
        assert_eq!(first.derp, second.derp);
        assert_eq!(second.server_url.port(), 8081);
        let (_, on_network) = prepare("http://10.0.0.20:8080");
        let relay = SocketAddr::from(([10, 0, 0, 20], first.derp.listen.unwrap().port()));
        assert_eq!(on_network.derp.listen, Some(relay), "clients of other hosts need a relay");
    }
}
