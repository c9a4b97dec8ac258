//! The `services` commands.

use std::convert::Infallible;
use std::net::IpAddr;

use clap::{Args, Subcommand};
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::services::{
    ApprovalRequest, CREATE_SERVICE, DELETE_SERVICE, GET_SERVICE, HostJson, LIST_HOSTS,
    LIST_SERVICES, RESET_APPROVAL, SET_APPROVAL, SET_SERVICE, ServiceJson,
};

use crate::args::without_empty;
use crate::context::Context;
use crate::output::Output;
use crate::table::Table;
use crate::targets::{Kind, for_each};

const SERVICES: Kind<ServiceJson> = Kind {
    noun: "service",
    command: "services",
    has_id: |service, text| service.name.as_deref() == Some(text),
    name: |_| "",
};

/// The `services` commands.
#[derive(Debug, Subcommand)]
pub enum ServicesCommand {
    /// Create a service and print its addresses
    Create(Definition),
    /// Update a service
    Update(Definition),
    /// List services
    List {
        /// Show only these services
        #[arg(value_name = "NAME", value_parser = parse_name)]
        names: Vec<String>,
    },
    /// List the hosts of a service, and why a host gets no connections
    Hosts(Name),
    /// Allow a tagged node to host a service
    Approve(Host),
    /// Prevent a node from hosting a service, even if autoApprovers allows it
    Refuse(Host),
    /// Delete the approval or refusal of a host, so that autoApprovers decides
    Reset(Host),
    /// Delete services and release their addresses
    Delete {
        /// Names of the services
        #[arg(required = true, value_name = "NAME", value_parser = parse_name)]
        names: Vec<String>,
    },
}

/// Argument that names a service.
#[derive(Debug, Args)]
pub struct Name {
    /// Name of the service, such as svc:web
    #[arg(value_parser = parse_name)]
    name: String,
}

/// Arguments that name a host of a service.
#[derive(Debug, Args)]
pub struct Host {
    /// Name of the service, such as svc:web
    #[arg(value_parser = parse_name)]
    name: String,
    /// Name, address or ID of the node
    node: String,
}

/// Arguments that define a service.
#[derive(Debug, Args)]
pub struct Definition {
    /// Name of the service, such as svc:web
    #[arg(value_parser = parse_name)]
    name: String,
    /// Ports that every host must serve, such as tcp:443, separated by commas; "" for none
    #[arg(long, value_delimiter = ',')]
    ports: Option<Vec<String>>,
    /// Tags that select the service in the policy, separated by commas; "" for none
    #[arg(long, value_delimiter = ',')]
    tags: Option<Vec<String>>,
    /// Comment for administrators
    #[arg(long)]
    comment: Option<String>,
    /// Name that clients show
    #[arg(long)]
    display_name: Option<String>,
    /// Address of the service, instead of the next free one
    #[arg(long)]
    ip: Option<IpAddr>,
}

impl Definition {
    /// Returns `base` with the values of the given arguments.
    fn over(self, base: ServiceJson) -> ServiceJson {
        ServiceJson {
            name: Some(self.name),
            display_name: self.display_name.or(base.display_name),
            addrs: self.ip.map(|ip| vec![ip.to_string()]),
            comment: self.comment.or(base.comment),
            annotations: base.annotations,
            ports: self.ports.map(without_empty).or(base.ports),
            tags: self.tags.map(without_empty).or(base.tags),
        }
    }
}

/// Accepts the name of a service with or without `svc:`.
fn parse_name(text: &str) -> Result<String, Infallible> {
    Ok(format!("svc:{}", text.strip_prefix("svc:").unwrap_or(text)))
}

/// Runs a command of this group.
pub async fn run(command: ServicesCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        ServicesCommand::Create(definition) => {
            let name = definition.name.clone();
            let body = definition.over(ServiceJson::default());
            let answer = api.send(CREATE_SERVICE.call([&OWN_TAILNET]), &body).await?;
            let text = format!("Created service {name} at {}", joined(answer.addrs.as_deref()));
            context.out.result(&text, &answer)
        }
        ServicesCommand::Update(definition) => {
            let name = definition.name.clone();
            let old = api.call(GET_SERVICE.call([&OWN_TAILNET, &name])).await?;
            let call = SET_SERVICE.call([&OWN_TAILNET, &name]);
            let answer = api.send(call, &definition.over(old)).await?;
            context.out.result(&format!("Updated service {name}"), &answer)
        }
        ServicesCommand::List { names } => {
            let answer = api.call(LIST_SERVICES.call([&OWN_TAILNET])).await?;
            let mut services = answer.vip_services;
            SERVICES.retain(&mut services, &names)?;
            context.out.list(&service_table(&services), &services)
        }
        ServicesCommand::Hosts(Name { name }) => {
            let answer = api.call(LIST_HOSTS.call([&OWN_TAILNET, &name])).await?;
            let table = host_table(&answer.hosts, context.out);
            context.out.list(&table, &answer.hosts)
        }
        ServicesCommand::Approve(host) => decide(host, true, context).await,
        ServicesCommand::Refuse(host) => decide(host, false, context).await,
        ServicesCommand::Reset(Host { name, node }) => {
            let call = RESET_APPROVAL.call([&OWN_TAILNET, &name, &node]);
            let answer = api.call(call).await?;
            let text = match answer.approved {
                true => format!("Reset {node}; autoApprovers allows it to host {name}"),
                false => format!("Reset {node}; it is not approved to host {name}"),
            };
            context.out.result(&text, &answer)
        }
        ServicesCommand::Delete { names } => {
            for_each(names, context, async |name, context| {
                let answer =
                    context.api()?.call(DELETE_SERVICE.call([&OWN_TAILNET, &name])).await?;
                context.out.result(&format!("Deleted service {name}"), &answer)
            })
            .await
        }
    }
}

async fn decide(host: Host, approved: bool, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    let call = SET_APPROVAL.call([&OWN_TAILNET, &host.name, &host.node]);
    let answer = api.send(call, &ApprovalRequest { approved }).await?;
    let verb = if approved { "Approved" } else { "Refused" };
    let text = format!("{verb} {} as a host of {}", host.node, host.name);
    context.out.result(&text, &answer)
}

fn service_table(services: &[ServiceJson]) -> Table {
    let mut table = Table::new(&["Name", "Addresses", "Ports", "Tags", "Comment"]);
    for service in services {
        table.row([
            service.name.as_deref().unwrap_or_default().into(),
            joined(service.addrs.as_deref()).into(),
            joined(service.ports.as_deref()).into(),
            joined(service.tags.as_deref()).into(),
            service.comment.as_deref().unwrap_or_default().into(),
        ]);
    }
    table
}

fn host_table(hosts: &[HostJson], out: &Output<'_>) -> Table {
    let mut table = Table::new(&["ID", "Name", "Approval", "Configuration", "Problem"]);
    for host in hosts {
        table.row([
            host.node_id.as_str().into(),
            host.name.as_str().into(),
            host.approval_level.as_str().into(),
            host.configured.as_str().into(),
            out.add_target_flags(&host.problem).into(),
        ]);
    }
    table
}

fn joined(texts: Option<&[String]>) -> String {
    texts.unwrap_or_default().join(", ")
}
