//! Remedies: what removes an obstacle, as a value for programs and as advice for people.

use hydrascale_policy::explain::FailedCondition;
use hydrascale_state::{Node, State, SuspendedBy};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// An obstacle's remedy in three forms.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The remedy, for the nodes of the step.
    pub remedy: Remedy,
    /// The remedy as a sentence.
    pub advice: String,
    /// Command that applies it; null if there is none.
    pub command: Option<String>,
}

/// Change that removes an obstacle.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "camelCase")]
pub enum Remedy {
    /// Lift the suspension of the node's user.
    RestoreUser,
    /// Approve the node.
    ApproveNode,
    /// Log in on the node, or extend its key.
    RenewKey,
    /// Let the node accept incoming connections.
    LowerShields,
    /// Take the attribute `disable-ipv4` from the node.
    EnableIpv4,
    /// Use addresses of one family.
    UseOneFamily,
    /// Make the node meet a posture.
    MeetPosture {
        /// Name of the posture.
        posture: String,
        /// Conditions that the node fails.
        conditions: Vec<FailedCondition>,
    },
    /// Add a rule without `via` for the two ends.
    AddRule,
    /// Let the user of the source ask for a group.
    RequestAccess {
        /// Name of the group.
        group: String,
    },
    /// Add a rule from the node to the source, which gives the node the route for its answers.
    AddReverseRule,
    /// Add a rule from the source to `autogroup:internet`.
    AllowInternet,
    /// Advertise a route on the node, or on any node if the step has none.
    AdvertiseRoute {
        /// The route.
        route: IpNet,
    },
    /// Approve a route of the node.
    ApproveRoute {
        /// The route.
        route: IpNet,
    },
    /// Give the node a tag.
    TagNode {
        /// The tag; null: any.
        tag: Option<String>,
    },
    /// Select the node as the exit node of the source.
    SelectExitNode,
    /// Advertise a service on the node, or on any tagged node if the step has none.
    AdvertiseService {
        /// Name of the service.
        service: String,
    },
    /// Approve the node as a host.
    ApproveHost {
        /// Name of the service.
        service: String,
    },
    /// Serve a port of a service on the node.
    ServePort {
        /// Name of the service.
        service: String,
        /// The port, such as `tcp:443`.
        port: String,
    },
    /// Sign the key of the node for Tailnet Lock.
    SignNode,
    /// Bring the node online.
    ConnectNode,
    /// Let a rule of `ssh` accept logins from the source at the node.
    AllowLogin,
    /// Turn on IP forwarding in the system of the node, and connect it again.
    EnableForwarding,
}

impl Problem {
    /// Words a remedy for a node, which the text calls `name`.
    pub(super) fn of(remedy: Remedy, state: &State, node: Option<&Node>, name: &str) -> Self {
        Self {
            advice: remedy.advice(state, node, name),
            command: remedy.command(state, node),
            remedy,
        }
    }
}

impl Remedy {
    fn advice(&self, state: &State, node: Option<&Node>, name: &str) -> String {
        match self {
            Self::RestoreUser => match node.and_then(|node| state.user(node.user_id?)) {
                Some(user) if user.is_signed_out() => "ask the user to log in again".to_owned(),
                Some(user) if !user.suspended_by.contains(&SuspendedBy::Admin) => {
                    "restore the account at the identity provider".to_owned()
                }
                Some(_) | None => "restore the user".to_owned(),
            },
            Self::ApproveNode => format!("approve {name}"),
            Self::RenewKey => format!("log in again on {name}, or extend its key expiry"),
            Self::LowerShields => format!("allow incoming connections on {name}"),
            Self::EnableIpv4 => format!("remove disable-ipv4 from {name}, or use and allow IPv6"),
            Self::UseOneFamily => "use two IPv4 addresses, or two IPv6 addresses".to_owned(),
            Self::MeetPosture { posture, .. } => {
                format!("make {name} meet the conditions, or change {posture} in the policy")
            }
            Self::AddRule => "add a rule for this connection, or extend the closest one".to_owned(),
            Self::RequestAccess { group } => format!("you can request {group}"),
            Self::AddReverseRule => format!("add a rule from {name} to the address of the source"),
            Self::AllowInternet => "add a rule from the source to autogroup:internet".to_owned(),
            Self::AdvertiseRoute { .. } => {
                format!("advertise the route on {name}")
            }
            Self::ApproveRoute { .. } => "approve the route".to_owned(),
            Self::TagNode { tag: Some(tag) } => {
                format!("give {name} the tag {tag}, or change the rule's via field")
            }
            Self::TagNode { tag: None } => format!("give {name} a tag"),
            Self::SelectExitNode => format!("select {name} as the exit node on the source"),
            Self::AdvertiseService { .. } => format!("advertise the service on {name}"),
            Self::ApproveHost { .. } => "approve the host".to_owned(),
            Self::ServePort { service, port } => {
                format!("serve {port} on {name} with `tailscale serve --service={service}`")
            }
            Self::SignNode => format!("sign the key of {name} on a node with a trusted key"),
            Self::ConnectNode => format!("start Tailscale on {name}, and check its network"),
            Self::AllowLogin => format!(
                "add or correct a rule in the ssh section, or turn off Tailscale SSH on {name}"
            ),
            Self::EnableForwarding => {
                format!("turn on IP forwarding on {name}, and then restart Tailscale there")
            }
        }
    }

    /// Returns the command. It contains no text that a client has chosen, apart from DNS labels.
    fn command(&self, state: &State, node: Option<&Node>) -> Option<String> {
        Some(match self {
            Self::RestoreUser => {
                let user = state
                    .user(node?.user_id?)
                    .filter(|user| user.suspended_by.contains(&SuspendedBy::Admin))?;
                format!("hydrascale users restore -i {}", user.id)
            }
            Self::ApproveNode => format!("hydrascale nodes approve -i {}", selector(node?)),
            Self::RequestAccess { group } => {
                let is_plain = |c: char| c.is_ascii_alphanumeric() || ":-_.".contains(c);
                let command = format!("hydrascale access request {group} --reason REASON");
                group.chars().all(is_plain).then_some(command)?
            }
            Self::LowerShields => "tailscale set --shields-up=false".to_owned(),
            Self::AdvertiseRoute { route } if route.prefix_len() == 0 => {
                "tailscale set --advertise-exit-node".to_owned()
            }
            Self::AdvertiseRoute { route } => {
                let known = node.into_iter().flat_map(|router| &router.hostinfo.routable_ips);
                let routes = known.filter(|prefix| prefix.prefix_len() > 0).chain([route]);
                format!("tailscale set --advertise-routes={}", list(routes))
            }
            Self::ApproveRoute { route } => {
                let routes = list(node?.approved_routes.iter().chain([route]));
                format!("hydrascale nodes approve-routes -i {} -r {routes}", selector(node?))
            }
            Self::SelectExitNode => format!("tailscale set --exit-node={}", node?.given_name),
            Self::AdvertiseService { service } => {
                node.map(|_| format!("tailscale serve advertise {service}"))?
            }
            Self::ApproveHost { service } => {
                format!("hydrascale services approve {service} {}", selector(node?))
            }
            Self::SignNode => {
                let rotation_key = state.lock().key_of(node?.id).map(|key| format!(" {key}"));
                let keys = format!("{}{}", node?.node_key, rotation_key.unwrap_or_default());
                format!("tailscale lock sign {keys}")
            }
            Self::EnableForwarding => {
                "sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1".to_owned()
            }
            Self::RenewKey
            | Self::AllowLogin
            | Self::EnableIpv4
            | Self::UseOneFamily
            | Self::MeetPosture { .. }
            | Self::AddRule
            | Self::AddReverseRule
            | Self::AllowInternet
            | Self::TagNode { .. }
            | Self::ServePort { .. }
            | Self::ConnectNode => return None,
        })
    }
}

/// Returns the name of a node, or its ID if a command would mistake the name for an ID.
fn selector(node: &Node) -> String {
    match node.given_name.bytes().all(|byte| byte.is_ascii_digit()) {
        true => node.id.to_string(),
        false => node.given_name.clone(),
    }
}

fn list<'a>(routes: impl Iterator<Item = &'a IpNet>) -> String {
    Vec::from_iter(routes.map(ToString::to_string)).join(",")
}
