//! The company, with nodes that have registered and are offline.

use anyhow::{Result, ensure};
use clap::ValueEnum;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_company::{Company, Role};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet::{self, Policy};
use hydrascale_kit::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};
use hydrascale_kit::rest::Rest;
use serde_json::{Value, json};

const REGISTRATIONS_AT_A_TIME: usize = 128;
/// Number of groups of [`Shape::Departments`].
const DEPARTMENTS: usize = 4;
/// Number of subnets of each server of a team in [`Shape::Routers`].
const SUBNETS_PER_ROUTER: usize = 8;

/// Form of the tailnet. Each has an audit record for every user, key and node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Shape {
    /// Many groups of 20 users
    Teams,
    /// Four more groups, which contain all users
    Departments,
    /// Each server of a team routes eight subnets
    Routers,
}

impl Shape {
    pub(super) const ALL: [Self; 3] = [Self::Teams, Self::Departments, Self::Routers];

    pub(super) const fn workload(self) -> &'static str {
        match self {
            Self::Teams => "calls",
            Self::Departments => "calls-departments",
            Self::Routers => "calls-routers",
        }
    }

    fn policy(self, company: Company) -> Value {
        let mut policy = company.policy();
        let users = Vec::from_iter(company.roles().filter_map(Role::user));
        let mut grants = Vec::new();
        match self {
            Self::Teams => {}
            Self::Departments => {
                for (number, members) in users.chunks(users.len().div_ceil(DEPARTMENTS)).enumerate()
                {
                    let group = format!("group:department{number}");
                    policy["groups"][&group] =
                        members.iter().map(|name| format!("{name}@")).collect();
                    grants.push(
                        json!({"src": [group], "dst": [format!("tag:team{number}")], "ip": ["80"]}),
                    );
                }
            }
            Self::Routers => {
                policy["autoApprovers"]["routes"]["10.0.0.0/9"] =
                    company.roles().flat_map(Role::tags).collect();
                grants.push(json!({"src": ["group:team1"], "dst": ["10.0.0.0/9"], "ip": ["443"]}));
            }
        }
        if let Some(existing) = policy["grants"].as_array_mut() {
            existing.extend(grants);
        }
        policy
    }

    fn hostinfo(self, role: Role, node: usize) -> Value {
        let mut hostinfo = role.hostinfo();
        hostinfo["Hostname"] = format!("host-{node}").into();
        if self == Self::Routers && matches!(role, Role::TeamServer(_)) {
            let numbers = (0..SUBNETS_PER_ROUTER).map(|offset| node * SUBNETS_PER_ROUTER + offset);
            let subnet = |number: usize| {
                format!("10.{}.{}.{}/26", number >> 10, number >> 2 & 255, (number & 3) << 6)
            };
            hostinfo["RoutableIPs"] = numbers.map(subnet).collect();
        }
        hostinfo
    }
}

/// Company in a cluster.
pub(super) struct Tailnet {
    pub(super) company: Company,
    pub(super) policy: Value,
    pub(super) rest: Rest,
}

/// Fills an empty cluster. Node `N` of the company has the name `host-N`.
pub(super) async fn create(cluster: &Cluster, shape: Shape, size: usize) -> Result<Tailnet> {
    let company = Company::new(size);
    let plan = fleet::prepare(cluster, Policy::Company, size).await?;
    let rest = Rest::with_tls(cluster).await?;
    let policy = shape.policy(company);
    rest.ok("PUT", "/policy", json!({"policy": policy.to_string()})).await?;
    let roles = Vec::from_iter(company.roles());
    let server_key = fetch_server_key(&plan.servers[0]).await?;
    let register = async |node: usize| {
        let role = company.role(node);
        let auth_key = plan.auth_keys[roles.partition_point(|other| *other < role)].clone();
        let server = &plan.servers[node % plan.servers.len()];
        let identity = Identity::generate(&mut rand::rng());
        let mut connection = Connection::open(server, &server_key, &identity, CAPVER).await?;
        let registration = Registration { auth_key, ..Registration::default() };
        let answer = connection.register_with(&registration, shape.hostinfo(role, node)).await?;
        ensure!(answer.authorized, "registration refused: {}", answer.error);
        Ok(())
    };
    let registrations = stream::iter(company.nodes()).map(register);
    registrations.buffer_unordered(REGISTRATIONS_AT_A_TIME).try_collect::<()>().await?;
    Ok(Tailnet { company, policy, rest })
}
