//! Small tailnets with a question, as values: a test builds their state, and a scenario sets them
//! up with official clients.

mod build;
mod generate;

use std::collections::BTreeSet;

use ipnet::IpNet;
use serde_json::{Value, json};

use crate::connection::{Answer, Remedy, Step};

/// Names of the nodes; their ids count from 1. The first two belong to the [`USERS`] unless they
/// are tagged.
pub const NODES: [&str; 4] = ["laptop", "desk", "one", "two"];
/// Names of the users.
pub const USERS: [&str; 2] = ["alice", "bob"];
/// Name of the service, which needs TCP port 80.
pub const SERVICE: &str = "svc:web";
/// Addresses behind routers: a private one, a public one, and the first one by 4via6.
pub const ADDRESSES: [&str; 3] = ["10.20.1.9", "198.51.100.9", "fd7a:115c:a1e0:b1a:0:7:a14:109"];
/// Maximum number of remedies that a case can need.
const REMEDIES_MAX: usize = 24;

/// Source or destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The node at this position of [`NODES`].
    Node(usize),
    /// One of the [`ADDRESSES`].
    Address(&'static str),
    /// The [`SERVICE`].
    Service,
}

/// A node, with the settings of its client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Device {
    /// Tags.
    pub tags: BTreeSet<String>,
    /// True if it waits for approval.
    pub waits: bool,
    /// True if its key has expired.
    pub expired: bool,
    /// True if it blocks incoming connections.
    pub shields_up: bool,
    /// True if its client is stopped.
    pub offline: bool,
    /// True if it has no signature of Tailnet Lock.
    pub unsigned: bool,
    /// True if it has the attribute `disable-ipv4`.
    pub no_ipv4: bool,
    /// True if it has the posture attribute `custom:managed`.
    pub managed: bool,
    /// True if it runs iOS instead of Linux.
    pub is_phone: bool,
    /// Routes that it advertises.
    pub advertised: BTreeSet<IpNet>,
    /// Routes that are approved for it.
    pub approved: BTreeSet<IpNet>,
    /// Position of the exit node that it has selected.
    pub exit_node: Option<usize>,
    /// Ports that it serves for the service, such as `tcp:80`.
    pub served: BTreeSet<String>,
    /// True if it does not advertise what it serves.
    pub drained: bool,
    /// True if it is approved as a host.
    pub may_host: bool,
}

/// A tailnet and a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    /// The [`NODES`].
    pub devices: [Device; 4],
    /// True for each of the [`USERS`] who is suspended.
    pub suspended: [bool; 2],
    /// True if Tailnet Lock is enabled.
    pub locked: bool,
    /// Rules of `acls`.
    pub acls: Vec<Value>,
    /// Rules of `grants`.
    pub grants: Vec<Value>,
    /// Source.
    pub src: End,
    /// Destination.
    pub dst: End,
    /// `tcp`, `udp` or `icmp`.
    pub protocol: &'static str,
    /// Port, unless the protocol is ICMP.
    pub port: u16,
}

impl End {
    /// Returns the name of the end in a question.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Node(index) => NODES[index],
            Self::Address(address) => address,
            Self::Service => SERVICE,
        }
    }
}

impl Case {
    /// Returns a tailnet without faults, rules and routes, and the question from laptop to desk:80.
    pub fn plain() -> Self {
        let tags = [None, None, Some("tag:a"), Some("tag:b")];
        Self {
            devices: tags.map(|tag| Device {
                tags: tag.into_iter().map(str::to_owned).collect(),
                ..Device::default()
            }),
            suspended: [false; 2],
            locked: false,
            acls: Vec::new(),
            grants: Vec::new(),
            src: End::Node(0),
            dst: End::Node(1),
            protocol: "tcp",
            port: 80,
        }
    }

    /// Returns the policy.
    pub fn policy(&self) -> Value {
        json!({
            "groups": {"group:staff": ["alice@", "bob@"]},
            "tagOwners": {"tag:a": [], "tag:b": []},
            "postures": {
                "posture:managed": ["custom:managed == true", "node:os == 'linux'"],
                "posture:linux": ["node:os IN ['linux']"],
            },
            "acls": self.acls,
            "grants": self.grants,
        })
    }

    /// Returns the destination with its port, as in a question.
    pub fn target(&self) -> String {
        match (self.dst, self.protocol) {
            (dst, "icmp") => dst.name().to_owned(),
            (End::Address(address), _) => format!("[{address}]:{}", self.port),
            (dst @ (End::Node(_) | End::Service), _) => format!("{}:{}", dst.name(), self.port),
        }
    }

    /// Returns the case with its answer, and then the same after each remedy, up to an answer that
    /// allows the connection. The list ends early if the source becomes the router or host.
    pub fn fixed(mut self) -> Vec<(Self, Answer)> {
        let mut all = Vec::new();
        while let Some(answer) = self.answer(&self.build()) {
            let steps = &answer.steps;
            assert!(
                all.len() < REMEDIES_MAX,
                "the remedies have no end: {self:?}\n{}\n{steps:?}",
                self.policy()
            );
            let obstacle = answer.obstacle.map(|index| answer.steps[index].clone());
            all.push((self.clone(), answer));
            let Some(step) = obstacle else { break };
            self.fix(&step);
        }
        all
    }

    /// Does what the remedy of a step says.
    fn fix(&mut self, step: &Step) {
        let spare = if self.src == End::Node(2) { 3 } else { 2 };
        let id = step.nodes.first().map(|id| id.parse::<usize>().unwrap());
        let index = id.map_or(spare, |id| id - 1);
        let (src, dst) = (self.selector(self.src), self.selector(self.dst));
        let allow = |dst: &str| json!({"src": [src], "dst": [dst], "ip": ["*"]});
        let own = self.selector(End::Node(index));
        let device = &mut self.devices[index];
        match &step.problem.as_ref().unwrap().remedy {
            Remedy::RestoreUser => self.suspended[index] = false,
            Remedy::ApproveNode => device.waits = false,
            Remedy::RenewKey => device.expired = false,
            Remedy::LowerShields => device.shields_up = false,
            Remedy::EnableIpv4 => device.no_ipv4 = false,
            Remedy::UseOneFamily => self.dst = End::Address(ADDRESSES[1]),
            Remedy::MeetPosture { conditions, .. } => {
                let has = |name| conditions.iter().any(|condition| condition.attribute == name);
                device.managed |= has("custom:managed");
                device.is_phone &= !has("node:os");
            }
            Remedy::AddRule | Remedy::RequestAccess { .. } => self.grants.push(allow(&dst)),
            Remedy::AddReverseRule => {
                let rule = json!({"src": [own], "dst": [src], "ip": ["*"]});
                self.grants.push(rule);
            }
            Remedy::AllowInternet => self.grants.push(allow("autogroup:internet")),
            Remedy::AdvertiseRoute { route } => device.advertised.extend(with_twin(*route)),
            Remedy::ApproveRoute { route } => device.approved.extend(with_twin(*route)),
            Remedy::TagNode { tag } => {
                let tag = tag.as_deref().unwrap_or("tag:a");
                device.tags.insert(tag.to_owned());
            }
            Remedy::SelectExitNode => {
                let source = self.sender();
                self.devices[source].exit_node = Some(index);
            }
            Remedy::AdvertiseService { .. } => {
                device.drained = false;
                device.served.insert("tcp:80".to_owned());
            }
            Remedy::ApproveHost { .. } => device.may_host = true,
            Remedy::ServePort { port, .. } => device.served.extend([port.clone()]),
            Remedy::SignNode => device.unsigned = false,
            Remedy::ConnectNode => device.offline = false,
            Remedy::AllowLogin | Remedy::EnableForwarding => {
                unreachable!("no case has this obstacle")
            }
        }
    }

    /// Returns the position of the source, or of the first router of its address.
    fn sender(&self) -> usize {
        if let End::Node(index) = self.src {
            return index;
        }
        let net = self.build();
        let address: std::net::IpAddr = self.src.name().parse().unwrap();
        let routes = net.state.subnets().into_iter().filter(|route| route.contains(&address));
        let route = routes.max_by_key(IpNet::prefix_len).unwrap();
        usize::try_from(net.state.primary_router(route).unwrap().0).unwrap() - 1
    }

    /// Returns a selector of the policy that includes an end.
    fn selector(&self, end: End) -> String {
        let End::Node(index) = end else {
            return end.name().to_owned();
        };
        let tag = self.devices[index].tags.first();
        tag.map_or_else(|| format!("{}@", USERS[index]), String::clone)
    }
}

/// Returns a route; for a default route also that of the other address family.
fn with_twin(route: IpNet) -> Vec<IpNet> {
    match route.prefix_len() {
        0 => vec!["0.0.0.0/0".parse().unwrap(), "::/0".parse().unwrap()],
        _ => vec![route],
    }
}
