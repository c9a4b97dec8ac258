//! Commands of the command line, named as in headscale.

use std::net::SocketAddr;

use clap::Subcommand;
use hydrascale_agent::AgentArgs;
use hydrascale_cli::program::CommonCommand;
use hydrascale_demo::DemoArgs;
use hydrascale_doctor::DoctorArgs;
use hydrascale_ingress::IngressArgs;
use hydrascale_recorder::RecorderArgs;

use super::args::NewTailnetArgs;
use super::backup::BackupCommand;
use super::cluster::ClusterCommand;
use super::config::ConfigCommand;
use super::local::GenerateCommand;
use super::migration::{ExportArgs, ImportCommand};
use super::setup::SetupArgs;
use super::tailnets::TailnetsCommand;

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Set up this host as a replica of a new or an existing cluster
    ///
    /// Checks DNS, ports and the clock, writes the configuration, and starts the service. If HAProxy
    /// is installed, it runs in front of the replicas. On a terminal, the first host asks whether
    /// clients use a floating address, a separate load balancer or DNS only. You can repeat the
    /// command at any time: it continues where it stopped, and never overwrites a cluster or an edited
    /// file.
    Setup(Box<SetupArgs>),
    /// Run a replica
    Serve(NewTailnetArgs),
    /// Run a small demonstration cluster on this host
    Demo(DemoArgs),
    /// Answer only the STUN requests of clients, on the host of a load balancer
    Stun {
        /// UDP address to listen on
        #[arg(long, default_value = "0.0.0.0:3478")]
        listen: SocketAddr,
        /// Address that serves /metrics; do not expose it to the internet
        #[arg(long, value_name = "ADDRESS")]
        metrics_listen: Option<SocketAddr>,
    },
    /// Pass TLS connections from the internet to the nodes that have Funnel on
    ///
    /// Runs beside a tailscaled whose tag has the attribute "funnel-ingress" in the policy. It needs
    /// no configuration file.
    Ingress(IngressArgs),
    /// Record the sessions of Tailscale SSH, and upload them to the archive
    ///
    /// Runs beside a tailscaled whose tag the policy names as a recorder, as root or as its operator.
    /// It needs no configuration file. After SIGTERM it accepts no sessions, and waits for the open
    /// ones. After SIGHUP it goes on accepting sessions, and exits as soon as none is open.
    Recorder(RecorderArgs),
    /// Report the connections that reach this node from the tailnet
    ///
    /// Runs as root beside the tailscaled of a Linux server, subnet router or exit node. It needs no
    /// configuration file.
    Agent(AgentArgs),
    /// Check the configuration and the files that it names, and list the ports that will be open
    Configtest(NewTailnetArgs),
    /// Check an installation, and print the remedy for each problem
    ///
    /// Checks the replica of this host, whether it runs or not, or the server at a URL. The exit code
    /// is 0 if nothing is found, 1 for errors, and 2 if there are only warnings.
    Doctor(DoctorArgs),
    /// Manage the configuration file
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Write the configuration in effect to config.dump.yaml, without credentials
    #[command(name = "dumpConfig", hide = true)]
    DumpConfig,
    #[command(flatten)]
    Common(CommonCommand),
    /// Manage the cluster and its replicas
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Manage additional tailnets in this cluster
    ///
    /// Each tailnet has its own users, nodes, keys and policy. Other commands apply to the tailnet of
    /// their key, or on a replica to the first tailnet. With --tailnet NAME, an operator applies them
    /// to another one.
    #[command(subcommand)]
    Tailnets(TailnetsCommand),
    /// Create, verify and restore backups of the tailnet
    #[command(subcommand)]
    Backup(BackupCommand),
    /// Import a tailnet from another control server
    #[command(subcommand)]
    Import(ImportCommand),
    /// Export the tailnet as JSON, or as a database for headscale
    Export(ExportArgs),
    /// Generate keys and man pages
    #[command(subcommand)]
    Generate(GenerateCommand),
    /// Run an OpenID provider for tests that signs in every caller
    ///
    /// Needs the variables MOCKOIDC_CLIENT_ID, MOCKOIDC_CLIENT_SECRET and MOCKOIDC_PORT. Optional are
    /// MOCKOIDC_ADDR, MOCKOIDC_ACCESS_TTL and MOCKOIDC_USERS.
    Mockoidc,
}
