//! Performs the steps of a plan.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _, UdpSocket};
use std::path::{Path, absolute};

use anyhow::{Context as _, bail, ensure};
use hydrascale_cli::{Context, Output};
use hydrascale_config::{Config, Layout, ServerUrl, SharedConfig};
use hydrascale_doctor::NewHost;
use hydrascale_net::clock;
use hydrascale_raft::{JoinToken, Replica, ReplicaConfig, SealingKeys};
use hydrascale_runtime::text;
use hydrascale_server::{
    check_init, check_no_live_cluster, fetch_setup, preview_setup, raft_config,
};

use super::args::SetupArgs;
use super::choices::{self, BACKUP_DIR, METRICS, PEER_LISTEN};
use super::host::{Access, HEADER, Host, read, systemctl};
use super::plan::{Goal, Refusal, Step};
use super::{balancer, firewall, keepalived, lan, new_cluster, peer_address};
use crate::backup::restore_for_setup;

pub(super) const UNIT: &str = "hydrascale";
const SEALING_KEY: &str = "sealing.key";
const PEER_PORT: u16 = 7443;
/// Addresses from the ranges for documentation, which only a default route matches.
const OUTSIDE: [&str; 2] = ["203.0.113.1:9", "[2001:db8::1]:9"];

/// One run of `setup`, with the results that its steps pass to later ones.
pub(super) struct Installer<'a> {
    args: &'a SetupArgs,
    goal: &'a Goal,
    host: &'a Host,
    settings: SharedConfig,
    /// Settings of this host that replace the cluster's and the defaults.
    choices: BTreeMap<String, String>,
    peer_ip: Option<IpAddr>,
    public_ips: Vec<IpAddr>,
    cluster_offset_ms: Option<i64>,
}

impl<'a> Installer<'a> {
    pub(super) fn new(args: &'a SetupArgs, goal: &'a Goal, host: &'a Host) -> Self {
        Self {
            args,
            goal,
            host,
            settings: SharedConfig::default(),
            choices: host.settings.clone(),
            peer_ip: args.peer_address,
            public_ips: Vec::new(),
            cluster_offset_ms: None,
        }
    }

    pub(super) async fn perform(
        &mut self,
        step: Step,
        context: &mut Context<'_, '_>,
    ) -> anyhow::Result<()> {
        let host = self.host;
        match (step, self.goal) {
            (Step::CheckCluster, Goal::Create(url)) => Box::pin(self.check_url(url)).await?,
            (Step::CheckCluster, Goal::Restore { url, .. }) => {
                self.check_sealing_key()?;
                Box::pin(self.check_url(url)).await?;
            }
            (Step::CheckCluster, Goal::Join(token)) => Box::pin(self.check_token(token)).await?,
            (Step::CheckHost, _) => Box::pin(self.check_host(context.out)).await?,
            (Step::WriteSecrets, Goal::Create(_) | Goal::Restore { .. }) => {
                self.create_secrets()?
            }
            (Step::WriteSecrets, Goal::Join(token)) => Box::pin(self.fetch_secrets(token)).await?,
            (Step::WriteConfig, _) => {
                // A joining host has not seen the cluster's secrets and files before.
                self.config()?;
                host.create(&host.config_path, &self.config_text()?, Access::Group)?;
                context.out.note(&format!("Wrote {}", host.config_path.display()));
            }
            (Step::Enroll, Goal::Create(_)) => {
                Replica::init_cluster(&raft_config(&host.config()?.cluster)?)?;
            }
            (Step::Enroll, Goal::Restore { backup, .. }) => {
                // The user may have replaced the key since the configuration was written.
                let key = host.path(SEALING_KEY);
                if key.exists() {
                    host.make_secret(&key)?;
                }
                let undelete = self.args.undelete.clone();
                Box::pin(restore_for_setup(backup, undelete, host.config()?, context)).await?;
            }
            (Step::Enroll, Goal::Join(token)) => {
                let raft = raft_config(&host.config()?.cluster)?;
                Box::pin(Replica::join_cluster(&raft, token)).await?;
            }
            (Step::CheckCluster | Step::WriteSecrets | Step::Enroll, Goal::Resume) => {
                return Err(Refusal::NotEnrolled.into());
            }
            (Step::SetOwner, _) => self.prepare_directories()?,
            (Step::StartBalancer, _) => Box::pin(balancer::start_first(host, context.out)).await?,
            (Step::StartReplica, _) => {
                if host.has_unit(UNIT) {
                    context.out.note("Starting the replica");
                    systemctl(&["enable", "--now"], UNIT)?;
                }
            }
        }
        Ok(())
    }

    fn check_sealing_key(&self) -> anyhow::Result<()> {
        let path = self.host.path(SEALING_KEY);
        ensure!(
            path.exists() || self.host.config_path.exists(),
            "copy the cluster's sealing key to {}, and repeat the command; if the key is lost, see \
             how-to/recover-from-disaster.md",
            path.display()
        );
        if let Some(text) = read(&path)?
            && let Err((line, reason)) = SealingKeys::parse(&text)
        {
            bail!(
                "line {line} of {} {reason}; copy the cluster's sealing key there again; if the \
                 key is lost, see how-to/recover-from-disaster.md",
                path.display()
            );
        }
        Ok(())
    }

    async fn check_url(&mut self, url: &ServerUrl) -> anyhow::Result<()> {
        self.detect_peer_ip(OUTSIDE.into_iter().chain([format!("{}:9", url.host()).as_str()]));
        self.settings = new_cluster::settings(url, &self.args.cluster, self.host.has_haproxy)?;
        for import in new_cluster::imports(&self.args.cluster) {
            self.settings.set(import.key, absolute(import.source)?.display().to_string());
        }
        let config = self.config()?;
        if let Some(problem) = config.unsupported.first() {
            bail!("{problem}; correct --url or --acme-url, or pass --tls-cert");
        }
        new_cluster::check_url_port(&config)?;
        check_init(&config)?;
        self.check_choices(&config)?;
        if Layout::of(&config) == Layout::Local && !self.choices.is_empty() {
            let changes = balancer::local(&config, Vec::new()).prerequisites().join("; ");
            ensure!(changes.is_empty(), "HAProxy cannot run with these settings: {changes}");
        }
        Box::pin(check_no_live_cluster(&config, Vec::new())).await.context(
            "the URL is in use (to join its cluster, run `hydrascale setup token` on a member; add \
             `--replace NAME` if this host has lost its data)",
        )
    }

    async fn check_token(&mut self, token: &JoinToken) -> anyhow::Result<()> {
        self.detect_peer_ip(token.addrs().iter().map(String::as_str));
        let preview = Box::pin(preview_setup(&self.applicant()?, token)).await?;
        self.cluster_offset_ms = Some(preview.now.unix_ms() - clock::now().unix_ms());
        self.settings = without_incomplete_blocks(preview.shared);
        let config = self.config()?;
        let url = config.server_url.as_str();
        let cluster_url = self.settings.get("server_url").map(ServerUrl::parse).transpose()?;
        ensure!(
            cluster_url.is_none_or(|other| other.as_str() == url),
            Refusal::OtherUrl(url.to_owned())
        );
        ensure!(
            Layout::of(&config) != Layout::Local || self.host.has_haproxy,
            "each host of this cluster runs HAProxy; install the package haproxy, and repeat the \
             command with the same token"
        );
        let port = config.listeners.client.port();
        let of_cluster = self.settings.get("listen_addr").and_then(port_of).unwrap_or(port);
        ensure!(
            Layout::of(&config) != Layout::Local || port == of_cluster,
            "the HAProxy of each member connects to port {of_cluster} of this host, so listen_addr \
             cannot have port {port}; free port {of_cluster}, or change it on all members first"
        );
        self.check_choices(&config)
    }

    /// Checks a configuration that will be written, and adds the variables that it depends on.
    fn check_choices(&mut self, config: &Config) -> anyhow::Result<()> {
        if self.host.config_path.exists() {
            return Ok(());
        }
        self.choices.extend(choices::from_environment(self.host, config)?);
        let has_begun = matches!(self.goal, Goal::Join(_)) && self.host.path(SEALING_KEY).exists();
        choices::check(self.host, config, has_begun)
    }

    async fn check_host(&mut self, out: &mut Output<'_>) -> anyhow::Result<()> {
        out.note("Checking DNS, ports and the clock");
        if !self.choices.contains_key(METRICS)
            && let Some(address) = moved_metrics(&self.config()?)
        {
            out.note(&format!("Another program has the metrics port, so {METRICS} is {address}"));
            self.choices.insert(METRICS.to_owned(), address.to_string());
        }
        let config = self.config()?;
        if let Some(address) = config.listeners.floating_address {
            let interface = keepalived::check(address)?;
            // A joining host finds the address at a member.
            if !matches!(self.goal, Goal::Join(_)) {
                lan::check_unused(address, &interface.name).await?;
            }
        }
        let host = NewHost {
            config: &config,
            is_public: Layout::of(&config) != Layout::Separate,
            cluster_offset_ms: self.cluster_offset_ms,
        };
        let mut result = Box::pin(host.check()).await;
        if let Goal::Join(token) = self.goal {
            let applicant = self.applicant()?;
            let closed =
                Box::pin(firewall::check(&config, &applicant, token, &result.own_addresses))
                    .await?;
            result.has_errors |= !closed.is_empty();
            result.messages.extend(closed);
        }
        let read_only = choices::read_only_paths(self.host)?;
        for problem in self.check_peer_ip(&config.server_url).into_iter().chain(read_only) {
            result.has_errors = true;
            result.messages.push(problem);
        }
        for message in &result.messages {
            out.note(message);
        }
        ensure!(
            !result.has_errors || self.args.ignore_checks,
            "the checks failed, so nothing was written; fix the errors and repeat the command, or \
             add --ignore-checks; for a separate balancer, see --help"
        );
        self.public_ips = result.own_addresses;
        Ok(())
    }

    fn check_peer_ip(&self, url: &ServerUrl) -> Option<String> {
        let ip = self.peer_ip?;
        let resolved = (url.host(), url.port()).to_socket_addrs().unwrap_or_default();
        let url_ips: Vec<IpAddr> = resolved.map(|address| address.ip()).collect();
        if self.args.peer_address.is_none() {
            let table = fs::read_to_string(peer_address::IPV6_TABLE).ok()?;
            peer_address::check_floating(ip, &url_ips, &table)
        } else if matches!(self.goal, Goal::Join(_)) {
            // A member connects to the address, which also works through NAT.
            None
        } else {
            peer_address::check_own(ip, &url_ips)
        }
    }

    fn create_secrets(&mut self) -> anyhow::Result<()> {
        let path = self.host.path(SEALING_KEY);
        if !path.exists() {
            self.host.create(&path, &SealingKeys::new_line().1, Access::Secret)?;
        }
        self.host.make_secret(&path)?;
        self.settings.set("cluster.sealing_key_file", SEALING_KEY);
        for import in new_cluster::imports(&self.args.cluster) {
            let text = text::read(&import.source)
                .with_context(|| format!("cannot read {}", import.source.display()))?;
            self.store_secret(import.name, &text)?;
            self.settings.set(import.key, import.name);
        }
        Ok(())
    }

    async fn fetch_secrets(&mut self, token: &JoinToken) -> anyhow::Result<()> {
        self.settings = Box::pin(fetch_setup(&self.applicant()?, token)).await?.shared;
        // A host that has lost only its data keeps its files, which may have been edited.
        let is_kept = |name: &str| self.host.config_path.exists() && self.host.path(name).exists();
        self.settings
            .files()
            .filter(|(name, _)| !is_kept(name))
            .try_for_each(|(name, text)| self.store_secret(&name, text))
    }

    fn store_secret(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let path = self.host.path(name);
        self.host.create(&path, text, Access::Secret)?;
        // The user may have put the file there.
        self.host.make_secret(&path)
    }

    fn prepare_directories(&self) -> anyhow::Result<()> {
        let config = self.host.config()?;
        let backups = config.backup.as_ref().and_then(|backup| backup.directory.as_deref());
        for dir in backups.into_iter().chain(config.listeners.unix_socket.parent()) {
            self.host.create_dir(dir)?;
        }
        let is_chosen = self.host.settings.get(BACKUP_DIR).map(Path::new) == backups;
        if is_chosen || matches!(self.goal, Goal::Restore { .. }) {
            // The user may have created the directory, or copied the backups there, as root.
            backups.map_or(Ok(()), |dir| self.host.set_owner(dir))?;
        }
        self.host.set_owner(&config.cluster.data_dir)
    }

    /// Returns the existing configuration, or else the one that will be written.
    fn config(&self) -> anyhow::Result<Config> {
        let Host { environment, config_path, .. } = self.host;
        if config_path.exists() {
            return self.host.config();
        }
        Config::from_text(environment, config_path, &self.config_text()?)
            .context("the configuration would be invalid, so it was not written")
    }

    /// Returns the cluster's settings together with those of this host.
    fn config_text(&self) -> anyhow::Result<String> {
        let peer = self.peer_address()?;
        let path = |path: &str| self.host.root.join(path).display().to_string();
        let mut settings = self.settings.clone();
        settings.listen_on(peer.ip());
        if settings.get(PEER_LISTEN).is_some() {
            settings.set(PEER_LISTEN, peer.to_string());
        }
        settings.set("unix_socket", path("run/hydrascale/hydrascale.sock"));
        settings.set(BACKUP_DIR, self.host.backup_dir().display().to_string());
        settings.set("cluster.data_dir", self.host.data_dir().display().to_string());
        settings.set("cluster.replica_name", self.name()?);
        settings.set("cluster.peer_advertise_addr", peer.to_string());
        for ip in &self.public_ips {
            let key = match ip {
                IpAddr::V4(_) => "cluster.derp.public_ipv4",
                IpAddr::V6(_) => "cluster.derp.public_ipv6",
            };
            settings.set(key, ip.to_string());
        }
        for (key, value) in &self.choices {
            choices::apply(&mut settings, key, value);
        }
        Ok(format!("{HEADER}{}", settings.to_yaml()))
    }

    /// Returns the name and address under which this host asks to join.
    fn applicant(&self) -> anyhow::Result<ReplicaConfig> {
        if self.host.config_path.exists() {
            let own = self.host.config()?.cluster;
            let address = own.peer_advertise.to_string();
            return Ok(ReplicaConfig::new(own.data_dir, own.replica_name, address));
        }
        Ok(ReplicaConfig::new(self.host.data_dir(), self.name()?, self.peer_address()?.to_string()))
    }

    fn name(&self) -> anyhow::Result<&str> {
        let chosen = self.host.chosen("cluster.replica_name").or(self.args.name.as_deref());
        let name = chosen.or_else(|| self.host.environment.host_name());
        name.context("this host has no name; pass --name")
    }

    fn peer_address(&self) -> anyhow::Result<SocketAddr> {
        let ip = self.peer_ip.context("cannot detect this host's address; pass --peer-address")?;
        Ok(SocketAddr::new(
            ip,
            self.host.chosen(PEER_LISTEN).and_then(port_of).unwrap_or(PEER_PORT),
        ))
    }

    /// Takes the source address of the first destination that has a route. Sends no packet to it.
    fn detect_peer_ip<'b>(&mut self, destinations: impl Iterator<Item = &'b str>) {
        let source = |destination: SocketAddr| {
            let any = if destination.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
            let socket = UdpSocket::bind(any).ok()?;
            socket.connect(destination).ok()?;
            Some(socket.local_addr().ok()?.ip())
        };
        let mut addresses = destinations.filter_map(|text| text.to_socket_addrs().ok()).flatten();
        self.peer_ip = self.peer_ip.or_else(|| addresses.find_map(source));
    }
}

/// Returns a free address for the metrics if another program has theirs. Only a port on loopback
/// moves, because no other host can depend on it.
pub(super) fn moved_metrics(config: &Config) -> Option<SocketAddr> {
    let local = config.listeners.metrics.filter(|address| address.ip().is_loopback());
    let taken = local.filter(|address| choices::is_in_use(*address))?;
    Some(SocketAddr::new(taken.ip(), choices::next_free_port(taken, config)?))
}

fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

/// Removes the blocks of a preview that are invalid without their secrets and files.
fn without_incomplete_blocks(mut preview: SharedConfig) -> SharedConfig {
    for prefix in ["backup.", "oidc.", "policy."] {
        preview.remove(prefix);
    }
    // The built-in name server has no secret, and its port must be checked.
    if preview.get("dns.certificates.provider") != Some("builtin") {
        preview.remove("dns.certificates.");
    }
    if preview.get("tls_letsencrypt_challenge_type") == Some("DNS-01") {
        preview.remove("tls_letsencrypt_");
    }
    preview
}
