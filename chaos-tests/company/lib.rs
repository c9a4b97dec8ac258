//! Tailnet of a company of any size, for the benchmarks, the gate and unit tests.
//!
//! A tenth of the nodes are servers. Each user has five laptops, and each team has 20 users. Nodes,
//! users and teams are numbered from zero, and the nodes are in the order of the variants of [`Role`].
//!
//! This package only describes the tailnet. It uses no code of the server, so tests can compare
//! netmaps with [`Company::peers`] and [`Company::sources`].

mod policy;

use std::ops::Range;

use serde_json::{Value, json};

pub use self::policy::PolicyEdit;

const SHARED_SERVERS: usize = 20;
const EXIT_NODE: usize = SHARED_SERVERS;
const FIRST_TEAM_SERVER: usize = Company::ROUTER + 1;
const LAPTOPS_PER_USER: usize = 5;
const USERS_PER_TEAM: usize = 20;
/// Minimum number of teams, so that a change in one team leaves most nodes unaffected.
const TEAMS_MIN: usize = 4;
const SERVERS_PER_TEAM_MIN: usize = 2;

/// Purpose of a node. All nodes with the same role can use the same pre-auth key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Server that all nodes reach.
    SharedServer,
    /// Exit node of all users.
    ExitNode,
    /// Subnet router of the first team.
    Router,
    /// Server of this team. It runs Tailscale SSH.
    TeamServer(usize),
    /// Laptop of this user.
    Laptop(usize),
    /// Node that deploys to the servers of [`Company::SUPPORTED_TEAM`]. A company starts without any.
    Ci,
}

impl Role {
    /// Returns the name of the node's user; `None` for a tagged node.
    pub fn user(self) -> Option<String> {
        if let Self::Laptop(user) = self { Some(format!("user{user}")) } else { None }
    }

    /// Returns the node's tags.
    pub fn tags(self) -> Vec<String> {
        match self {
            Self::SharedServer => vec!["tag:server".to_owned()],
            Self::ExitNode => vec!["tag:exit".to_owned()],
            Self::Router => vec!["tag:router".to_owned()],
            Self::TeamServer(team) => vec![format!("tag:team{team}")],
            Self::Laptop(_) => Vec::new(),
            Self::Ci => vec!["tag:ci".to_owned()],
        }
    }

    /// Returns the routes that the node advertises at first. The policy approves them.
    pub fn routes(self) -> Vec<String> {
        match self {
            Self::ExitNode => vec!["0.0.0.0/0".to_owned(), "::/0".to_owned()],
            Self::Router => vec![Company::subnet(0)],
            Self::SharedServer | Self::TeamServer(_) | Self::Laptop(_) | Self::Ci => Vec::new(),
        }
    }

    /// Returns the fields of the node's Hostinfo on which its netmap depends.
    pub fn hostinfo(self) -> Value {
        let mut hostinfo = json!({"OS": "linux", "IPNVersion": "1.106.4"});
        match self {
            Self::ExitNode | Self::Router => hostinfo["RoutableIPs"] = json!(self.routes()),
            Self::TeamServer(_) => hostinfo["sshHostKeys"] = json!(["ssh-ed25519 AAAA"]),
            Self::SharedServer | Self::Laptop(_) | Self::Ci => {}
        }
        hostinfo
    }
}

/// Size of a company, which determines its nodes and its policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Company {
    nodes: usize,
    servers: usize,
    teams: usize,
}

impl Company {
    /// Smallest size at which each team has two users.
    pub const NODES_MIN: usize = 70;
    /// Number of the subnet router.
    pub const ROUTER: usize = EXIT_NODE + 1;
    /// Team whose servers CI nodes and [`Self::ON_CALL`] reach.
    pub const SUPPORTED_TEAM: usize = 3;
    /// Empty group for temporary access.
    pub const ON_CALL: &str = "group:oncall";

    /// Creates a company with this number of nodes, but at least [`Self::NODES_MIN`].
    pub fn new(nodes: usize) -> Self {
        let nodes = nodes.max(Self::NODES_MIN);
        let teams = (nodes * 9 / 10 / LAPTOPS_PER_USER / USERS_PER_TEAM).max(TEAMS_MIN);
        let servers = (nodes / 10).max(FIRST_TEAM_SERVER + teams * SERVERS_PER_TEAM_MIN);
        Self { nodes, servers, teams }
    }

    /// Returns one of the subnets that the policy lets the router advertise.
    pub fn subnet(number: u8) -> String {
        format!("10.200.{number}.0/24")
    }

    /// Returns the numbers of all nodes.
    pub const fn nodes(self) -> Range<usize> {
        0..self.nodes
    }

    /// Returns the numbers of all laptops.
    pub const fn laptops(self) -> Range<usize> {
        self.servers..self.nodes
    }

    /// Returns the numbers of a user's laptops.
    pub fn laptops_of(self, user: usize) -> Range<usize> {
        let first = self.servers + user * LAPTOPS_PER_USER;
        first..self.nodes.min(first + LAPTOPS_PER_USER)
    }

    /// Returns the numbers of a team's servers.
    pub fn servers_of(self, team: usize) -> impl Iterator<Item = usize> {
        (FIRST_TEAM_SERVER..self.servers).skip(team).step_by(self.teams)
    }

    /// Returns the role of a node. Nodes beyond the size of the company are CI nodes.
    pub const fn role(self, node: usize) -> Role {
        match node {
            0..SHARED_SERVERS => Role::SharedServer,
            EXIT_NODE => Role::ExitNode,
            Self::ROUTER => Role::Router,
            _ if node < self.servers => Role::TeamServer((node - FIRST_TEAM_SERVER) % self.teams),
            _ if node < self.nodes => Role::Laptop((node - self.servers) / LAPTOPS_PER_USER),
            _ => Role::Ci,
        }
    }

    /// Returns all roles in ascending order.
    pub fn roles(self) -> impl Iterator<Item = Role> {
        let single = [Role::SharedServer, Role::ExitNode, Role::Router].into_iter();
        let servers = (0..self.teams).map(Role::TeamServer);
        single.chain(servers).chain(self.users().map(Role::Laptop)).chain([Role::Ci])
    }

    /// Returns the other nodes that a node's packet filter accepts, in ascending order.
    pub fn sources(self, node: usize) -> Vec<usize> {
        let laptops = |team| self.members(team).flat_map(move |user| self.laptops_of(user));
        let mut sources: Vec<usize> = match self.role(node) {
            Role::SharedServer => self.nodes().collect(),
            Role::ExitNode => self.laptops().collect(),
            Role::Router => laptops(0).collect(),
            Role::TeamServer(team) => laptops(team).collect(),
            Role::Laptop(user) => self.laptops_of(user).collect(),
            Role::Ci => Vec::new(),
        };
        sources.retain(|source| *source != node);
        sources
    }

    /// Returns the peers of a node in ascending order, without CI nodes.
    pub fn peers(self, node: usize) -> Vec<usize> {
        let mut peers = Vec::from_iter(0..SHARED_SERVERS);
        match self.role(node) {
            Role::SharedServer => return self.sources(node),
            Role::ExitNode | Role::Router | Role::TeamServer(_) => {}
            Role::Laptop(user) => {
                let team = user % self.teams;
                peers.push(EXIT_NODE);
                peers.extend((team == 0).then_some(Self::ROUTER));
                peers.extend(self.servers_of(team));
            }
            Role::Ci => peers.extend(self.servers_of(Self::SUPPORTED_TEAM)),
        }
        peers.extend(self.sources(node));
        peers
    }

    fn users(self) -> Range<usize> {
        0..self.laptops().len().div_ceil(LAPTOPS_PER_USER)
    }

    /// Returns the users of a team. They are not consecutive, so neither are their addresses.
    fn members(self, team: usize) -> impl Iterator<Item = usize> {
        self.users().skip(team).step_by(self.teams)
    }
}
