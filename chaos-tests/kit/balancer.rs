//! HAProxy in front of the replicas, with the configuration of `deploy/`.

use std::{fs, net::Ipv4Addr, path::PathBuf, time::Duration};

use anyhow::{Context as _, Result, ensure};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpStream, UnixStream},
};

use crate::cluster::Tls;
use crate::network::address::{BALANCER_IP, CLIENT_PORT, REDIRECT_PORT, replica_ip};
use crate::network::sites::Host;
use crate::process::Process;
use crate::program::Program;
use crate::runner::Context;
use crate::{certificate, wait};

const CONFIGURATION: &str = include_str!("../../deploy/haproxy.cfg");
/// Environment variables of the configuration that take the replicas' addresses.
const REPLICAS: [&str; 3] = ["REPLICA_A", "REPLICA_B", "REPLICA_C"];
/// Time limit for the first health check of every replica; the check interval is 1.5 s.
const CHECK_LIMIT: Duration = Duration::from_secs(10);
/// Time that official clients give port 80 before they try TLS.
const PORT_80_LIMIT: Duration = Duration::from_millis(500);

/// A running HAProxy.
pub struct Balancer {
    process: Process,
    ip: Ipv4Addr,
    socket: PathBuf,
    replicas: usize,
}

impl Balancer {
    /// Starts HAProxy with the shipped configuration and waits until it listens.
    pub async fn start(context: &Context) -> Result<Self> {
        Self::start_with(context, Tls::Off).await
    }

    /// Like [`Self::start`], with TLS set up as the comments of the configuration describe.
    pub async fn start_with(context: &Context, tls: Tls) -> Result<Self> {
        Self::launch(context, None, tls, &[0, 1, 2]).await
    }

    /// Like [`Self::start`], for three or more replicas.
    pub async fn start_for(context: &Context, replicas: usize) -> Result<Self> {
        Self::launch(context, None, Tls::Off, &Vec::from_iter(0..replicas)).await
    }

    /// Starts the balancer of a site, which prefers the first of three or more `replicas`. Its other
    /// methods identify a replica by its position in that list.
    pub async fn start_on(
        context: &Context,
        host: &Host,
        tls: Tls,
        replicas: &[usize],
    ) -> Result<Self> {
        Self::launch(context, Some(host), tls, replicas).await
    }

    async fn launch(
        context: &Context,
        host: Option<&Host>,
        tls: Tls,
        replicas: &[usize],
    ) -> Result<Self> {
        let ip = host.map_or(BALANCER_IP, Host::ip);
        let suffix = host.map(|_| format!("-{ip}")).unwrap_or_default();
        let path = |ending: &str| context.scratch().join(format!("haproxy{suffix}.{ending}"));
        let socket = path("sock");
        let configuration = path("cfg");
        fs::write(&configuration, configuration_for(replicas))?;
        let mut command = Host::command_on(host, Program::Haproxy.path());
        command
            .arg("-f")
            .arg(configuration)
            .env("HYDRASCALE_FRONT", format!("{ip}:{CLIENT_PORT}"))
            .envs(host.map(|_| ("HYDRASCALE_PREFER_FIRST", "1")))
            .env("HYDRASCALE_HAPROXY_SOCKET", &socket);
        for (name, &index) in REPLICAS.into_iter().zip(replicas) {
            command.env(name, format!("{}:{CLIENT_PORT}", replica_ip(index)));
        }
        if tls != Tls::Off {
            command.env("HYDRASCALE_REDIRECT", format!("{ip}:{REDIRECT_PORT}"));
        }
        match tls {
            Tls::Off => {}
            Tls::Replicas | Tls::Acme => {
                command.envs((tls == Tls::Acme).then_some(("HYDRASCALE_ACME", "1")));
                command.env("HYDRASCALE_REPLICA_TLS", "check-ssl verify none");
            }
            Tls::Balancer => {
                let file = certificate::both(context.scratch());
                command.env("HYDRASCALE_FRONT_TLS", format!("ssl crt {}", file.display()));
            }
        }
        let log = path("log");
        let process = Process::start("haproxy", command, &log)?;
        // HAProxy opens its listeners one after the other, the admin socket after the client port.
        let listens = async || {
            UnixStream::connect(&socket).await.ok()?;
            TcpStream::connect((ip, CLIENT_PORT)).await.ok()
        };
        wait::until("haproxy is listening", Duration::from_secs(5), listens)
            .await
            .with_context(|| format!("see {}", log.display()))?;
        Ok(Self { process, ip, socket, replicas: replicas.len() })
    }

    /// Returns the address at which it listens.
    pub const fn ip(&self) -> Ipv4Addr {
        self.ip
    }

    /// Returns the control URL for clients.
    pub fn url() -> String {
        Tls::Off.url()
    }

    /// Waits until every replica has passed a health check.
    pub async fn wait_checked(&self) -> Result<()> {
        let mut last = String::new();
        let checked =
            wait::until("all replicas have passed a health check", CHECK_LIMIT, async || {
                last = self.admin("show servers state ready").await.ok()?;
                let passed = last.lines().filter(|line| has_passed(line)).count();
                (passed == self.replicas).then_some(())
            });
        checked.await.with_context(|| format!("last state:\n{last}")).map(drop)
    }

    /// Waits until a health check has shown that a replica is not ready, or does not answer.
    pub async fn wait_not_ready(&self, replica: usize, limit: Duration) -> Result<()> {
        let noticed = async || {
            let states = self.admin("show servers state ready").await.ok()?;
            // The servers follow a version and a header.
            let state = states.lines().nth(2 + replica)?.split(' ').nth(5)?;
            (state != "2").then_some(())
        };
        let what = "haproxy sends no new connections to the replica";
        wait::until(what, limit, noticed).await.map(drop)
    }

    /// Sends new connections only to replicas for which `takes` returns true. Open connections
    /// stay.
    pub async fn route_to(&self, takes: impl Fn(usize) -> bool) -> Result<()> {
        for (index, server) in ["a", "b", "c"].into_iter().enumerate() {
            let state = if takes(index) { "ready" } else { "drain" };
            let command = format!("set server ready/{server} state {state}");
            let error = self.admin(&command).await?;
            ensure!(error.trim().is_empty(), "haproxy: {}", error.trim());
        }
        Ok(())
    }

    /// Closes all connections to a replica.
    pub async fn close_connections(&self, replica: usize) -> Result<()> {
        let server = ["a", "b", "c"].get(replica).context("no such replica")?;
        for backend in ["ready", "any", "small-packets"] {
            let command = format!("shutdown sessions server {backend}/{server}");
            let error = self.admin(&command).await?;
            ensure!(error.trim().is_empty(), "haproxy: {}", error.trim());
        }
        Ok(())
    }

    /// Opens or closes port 80, through which an authority fetches HTTP-01 challenges.
    pub async fn set_redirect_open(&self, is_open: bool) -> Result<()> {
        let verb = if is_open { "enable" } else { "disable" };
        let error = self.admin(&format!("{verb} frontend redirect")).await?;
        ensure!(error.trim().is_empty(), "haproxy: {}", error.trim());
        Ok(())
    }

    /// Sends a command to the administration socket and returns the response.
    async fn admin(&self, command: &str) -> Result<String> {
        let mut admin = UnixStream::connect(&self.socket).await?;
        admin.write_all(format!("{command}\n").as_bytes()).await?;
        let mut answer = String::new();
        admin.read_to_string(&mut answer).await?;
        Ok(answer)
    }

    /// Checks that port 80 responds at once to a client that tries plain HTTP before TLS. If it did
    /// not, each reconnect would take 500 ms longer.
    pub async fn check_redirect(&self) -> Result<()> {
        let exchange = async {
            let mut client = TcpStream::connect((BALANCER_IP, REDIRECT_PORT)).await?;
            let request = "POST /ts2021 HTTP/1.1\r\nHost: balancer\r\nContent-Length: 0\r\n\
                           Connection: upgrade\r\nUpgrade: tailscale-control-protocol\r\n\r\n";
            client.write_all(request.as_bytes()).await?;
            let mut status = [0; 12];
            client.read_exact(&mut status).await?;
            anyhow::Ok(status)
        };
        let status = tokio::time::timeout(PORT_80_LIMIT, exchange)
            .await
            .context("port 80 of the balancer does not respond")??;
        ensure!(
            status == *b"HTTP/1.1 302",
            "port 80 responds with {:?}",
            String::from_utf8_lossy(&status)
        );
        Ok(())
    }

    /// Checks that HAProxy is still running.
    pub fn check(&mut self) -> Result<()> {
        let ended = self.process.try_status();
        ensure!(ended.is_none(), "haproxy exited: see {}", self.process.log().path().display());
        Ok(())
    }
}

/// Returns the shipped configuration, with a line in each backend for each further replica.
fn configuration_for(replicas: &[usize]) -> String {
    let last = "    server c \"${REPLICA_C-192.0.2.13:8080}\" check\n";
    let line = |index| format!("    server r{index} {}:{CLIENT_PORT} check\n", replica_ip(index));
    let further: String = replicas.iter().copied().skip(REPLICAS.len()).map(line).collect();
    CONFIGURATION.replace(last, &format!("{last}{further}"))
}

/// Returns true if a line of `show servers state` describes a server that is up (2) and has passed
/// its last check (3). Before its first check, a server counts as up.
fn has_passed(line: &str) -> bool {
    let fields: Vec<&str> = line.split(' ').collect();
    fields.get(5) == Some(&"2") && fields.get(11) == Some(&"3")
}
