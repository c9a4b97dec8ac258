//! Cluster with a replica at each site, and the clients at those sites.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use anyhow::{Context as _, Result, ensure};

use crate::balancer::Balancer;
use crate::clients::{ClientOptions, Tailscaled};
use crate::cluster::{Cluster, Options, Tls};
use crate::network::address::{CLIENT_PORT, CONTROL_NAME, replica_ip};
use crate::network::netns;
use crate::network::sites::{self, A, B, C, Network, Site};
use crate::noise::{CAPVER, Connection, Identity, MapStream, Registration, fetch_server_key};
use crate::observer::Observer;
use crate::program::Program;
use crate::rest::Rest;
use crate::{Context, web};

/// Parameters of [`Regions`].
#[derive(Clone, Debug)]
pub struct Setup {
    /// Number of replicas at the start.
    pub replicas: usize,
    /// True if each site has a HAProxy, which prefers the nearest replica.
    pub balancers: bool,
    /// Executable of the replicas.
    pub executable: PathBuf,
    /// Options of the cluster, usually based on [`Regions::OPTIONS`].
    pub options: Options,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            replicas: 3,
            balancers: false,
            executable: Program::Server.path(),
            options: Regions::OPTIONS,
        }
    }
}

/// Cluster on a network with sites, with the user `alice`. The first replica is the first leader.
pub struct Regions {
    /// Replicas, each with its own relay address.
    pub cluster: Cluster,
    /// Balancer of each site, with [`Setup::balancers`].
    pub balancers: Vec<Balancer>,
    /// Network.
    pub network: Network,
    /// Reusable key of the user `alice`.
    pub auth_key: String,
    context: Context,
    tls: Tls,
    /// Address that the clients of each site try first.
    fronts: Vec<Ipv4Addr>,
}

impl Regions {
    /// Options with the default timers, which place the replicas at three sites in turn.
    pub const OPTIONS: Options =
        Options { sites: &[A, B, C, A, B, C], global_nameserver: true, ..Options::PRODUCTION };

    /// Starts one replica on each of the [three continents](Network::continents).
    pub async fn start(context: &Context) -> Result<Self> {
        Self::start_with(context, Setup::default()).await
    }

    /// Like [`Self::start`], with the given parameters.
    pub async fn start_with(context: &Context, setup: Setup) -> Result<Self> {
        Self::start_on(context, Network::continents(context)?, setup).await
    }

    /// Like [`Self::start_with`], on a network that was started with the same context.
    pub async fn start_on(context: &Context, network: Network, setup: Setup) -> Result<Self> {
        let Setup { replicas, options, .. } = setup;
        ensure!(replicas <= options.sites.len(), "`Options::sites` needs a site for each replica");
        network.add_replicas(options.sites)?;
        let cluster =
            Cluster::start_executable(context, &setup.executable, replicas, options).await?;
        Self::with_cluster(context, network, cluster, &setup).await
    }

    /// Like [`Self::start_on`], for replicas that already run on the network as `setup` describes.
    pub async fn with_cluster(
        context: &Context,
        network: Network,
        cluster: Cluster,
        setup: &Setup,
    ) -> Result<Self> {
        let options = setup.options;
        let mut regions = Self {
            auth_key: cluster.create_auth_key("alice").await?,
            cluster,
            balancers: Vec::new(),
            network,
            context: context.clone(),
            tls: options.tls,
            fronts: Vec::new(),
        };
        for site in 0..=options.sites.iter().copied().fold(C, Site::max) {
            regions.add_front(site, setup).await?;
        }
        for balancer in &regions.balancers {
            balancer.wait_checked().await?;
        }
        Ok(regions)
    }

    /// Starts the balancer of a site, if there is to be one, and publishes the site's name.
    async fn add_front(&mut self, site: Site, setup: &Setup) -> Result<()> {
        let mut nearest = Vec::from_iter(0..setup.replicas);
        nearest.sort_by_key(|replica| {
            let other = setup.options.sites[*replica];
            (other != site, self.network.link(site, other).round_trip)
        });
        let addresses = if setup.balancers {
            let host = self.network.add_server(site)?;
            self.balancers
                .push(Balancer::start_on(&self.context, &host, self.tls, &nearest).await?);
            vec![host.ip()]
        } else {
            nearest.into_iter().map(replica_ip).collect()
        };
        self.fronts.extend(addresses.first());
        netns::set_host(&control_name(site), &addresses)
    }

    /// Returns the control URL for the clients of a site. With TLS, its name resolves to the site's
    /// balancer, or else to all replicas, nearest first. Without TLS, it has the first of these addresses.
    pub fn control_url(&self, site: Site) -> String {
        if self.tls == Tls::Off {
            return format!("http://{}:{CLIENT_PORT}", self.fronts[site]);
        }
        format!("https://{}:{CLIENT_PORT}", control_name(site))
    }

    /// Returns the address that the test dials to be a client of the site's balancer or replica.
    pub fn front(&self, site: Site) -> SocketAddr {
        sites::via(site, (self.fronts[site], CLIENT_PORT).into())
    }

    /// Registers a simulated node, and reads its full map.
    pub async fn connect(&self, site: Site, hostname: &str) -> Result<(Connection, MapStream)> {
        let server = self.front(site);
        let key = fetch_server_key(server).await?;
        let identity = Identity::generate(&mut rand::rng());
        let mut connection = Connection::open(server, &key, &identity, CAPVER).await?;
        let registration = Registration {
            auth_key: self.auth_key.clone(),
            hostname: hostname.to_owned(),
            ..Registration::default()
        };
        let answer = connection.register(&registration).await?;
        ensure!(answer.authorized, "registration refused: {}", answer.error);
        let mut stream = connection.stream(hostname).await?;
        stream.next().await?.context("no full map")?;
        Ok((connection, stream))
    }

    /// Adds a host with a web server, and returns the options of a client of `alice` on that host.
    pub fn client(&self, site: Site, hostname: &str) -> Result<ClientOptions> {
        let host = self.network.add_client(site)?;
        web::serve_on(&host)?;
        let url = self.control_url(site);
        let options = ClientOptions::new(&self.context, hostname, &url, &self.auth_key);
        Ok(ClientOptions { host: Some(host), ..options })
    }

    /// Starts an official client at a site, and logs it in with these flags of `tailscale up`.
    pub async fn join(&self, site: Site, hostname: &str, flags: &str) -> Result<Tailscaled> {
        Tailscaled::join_with(Program::Tailscale, &self.client(site, hostname)?, flags).await
    }

    /// Creates an API key and a client at a site, which keeps its connections open.
    pub async fn rest(&self, site: Site) -> Result<Rest> {
        let mut rest = if self.tls == Tls::Off {
            Rest::with_client(&self.cluster, "http", reqwest::Client::builder()).await?
        } else {
            Rest::with_tls(&self.cluster).await?
        };
        rest.servers = vec![self.front(site)];
        Ok(rest)
    }

    /// Starts a simulated node at a site. The cluster must not use TLS.
    pub async fn observer(&self, site: Site, hostname: &str) -> Result<Observer> {
        Observer::start(hostname, &[self.front(site)], &self.auth_key).await
    }
}

/// All hosts share one hosts file, so each site has its own name in place of a geographic DNS service.
fn control_name(site: Site) -> String {
    format!("{}.{CONTROL_NAME}", sites::NAMES[site])
}
