//! The commands `dns settings`, `dns set` and `dns reset`.

use anyhow::ensure;
use clap::{Args, Subcommand};
use hydrascale_api_types::dns::profiles::GET_NODE_DNS;
use hydrascale_api_types::v2::OWN_TAILNET;
use hydrascale_api_types::v2::dns::{
    Configuration, ConfigurationResponse, GET_CONFIGURATION, GlobalRequest, MagicDns, Preferences,
    RESET_CONFIGURATION, Resolver, SET_CONFIGURATION, SET_NAMESERVERS, SET_PREFERENCES,
    SET_SEARCH_PATHS, SearchRequest, UPDATE_SPLIT_DNS,
};
use hydrascale_state::normal_domain;

use crate::args::{Switch, without_empty};
use crate::client::{ApiClient, ClientError};
use crate::context::Context;
use crate::table::{Table, on_or_off};

/// Addresses of the resolver that is built into each client.
const CLIENT_RESOLVER: [&str; 2] = ["100.100.100.100", "fd7a:115c:a1e0::53"];

/// The `dns set` commands.
#[derive(Debug, Subcommand)]
pub enum SetCommand {
    /// Replace the global name servers
    Nameservers(ServersArgs),
    /// Replace the name servers of one domain; an empty list removes the domain
    Split {
        /// Domain, such as corp.example.com
        domain: String,
        /// Name servers of the domain.
        #[command(flatten)]
        servers: ServersArgs,
    },
    /// Replace the search domains
    SearchDomains {
        /// Complete list of domains, separated by commas; "" for none
        #[arg(value_delimiter = ',', required = true)]
        domains: Vec<String>,
    },
    /// Turn MagicDNS on or off
    MagicDns {
        /// New value
        value: Switch,
    },
    /// Make clients use the global name servers instead of their own
    ///
    /// After this command, the other DNS settings also override the configuration file, with their
    /// current values.
    OverrideLocalDns {
        /// New value
        value: Switch,
    },
}

/// List of name servers.
#[derive(Debug, Args)]
pub struct ServersArgs {
    /// Complete list of addresses, separated by commas; "" for none
    #[arg(value_delimiter = ',', required = true)]
    addresses: Vec<String>,
}

pub(super) async fn show(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let dns = get(context.api()?).await?;
    let text = table(&dns).render(context.out.table_style());
    context.out.result(&text, &dns)
}

pub(super) async fn show_node(node: &str, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let dns = context.api()?.call(GET_NODE_DNS.call([&node])).await?;
    if !dns.has_access {
        let note = "the node gets no DNS settings while it is expired, suspended or not approved";
        context.warn(&[note.to_owned()]);
    }
    let mut table = table(&ConfigurationResponse {
        nameservers: dns.nameservers.clone(),
        preferences: Preferences {
            magic_dns: dns.magic_dns,
            override_local_dns: dns.override_local_dns,
        },
        search_paths: dns.search_paths.clone(),
        split: dns.split.clone(),
    });
    let mut row = |name: &str, value: &str| table.row([name.into(), value.into()]);
    row("profiles", &dns.profiles.join(", "));
    for (name, addresses) in &dns.records {
        row(&format!("record {name}"), &addresses.join(", "));
    }
    let text = table.render(context.out.table_style());
    context.out.result(&text, &dns)
}

/// Changes one setting with the endpoint that overrides the fewest keys of the configuration file.
pub(super) async fn set(command: SetCommand, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let api = context.api()?;
    match command {
        SetCommand::Nameservers(servers) => {
            set_global(api, without_empty(servers.addresses)).await?;
        }
        SetCommand::Split { domain, servers } => {
            set_split(api, domain, without_empty(servers.addresses)).await?;
        }
        SetCommand::SearchDomains { domains } => {
            let domains = Some(without_empty(domains));
            let call = SET_SEARCH_PATHS.call([&OWN_TAILNET]);
            api.send(call, &SearchRequest { domains }).await?;
        }
        SetCommand::MagicDns { value } => {
            let magic_dns = value.is_on();
            let call = SET_PREFERENCES.call([&OWN_TAILNET]);
            api.send(call, &MagicDns { magic_dns }).await?;
        }
        SetCommand::OverrideLocalDns { value } => {
            let mut dns = get(api).await?;
            dns.preferences.override_local_dns = value.is_on();
            set_all(api, dns).await?;
        }
    }
    let dns = get(api).await?;
    for Resolver { address, .. } in &dns.nameservers {
        if CLIENT_RESOLVER.contains(&address.as_str()) {
            context.warn(&[format!(
                "{address} is each client's built-in resolver, so it cannot be an upstream name \
                 server; choose another with `dns set nameservers`"
            )]);
        }
    }
    context.out.result("DNS settings updated", &dns)
}

pub(super) async fn reset(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let question = "Discard all changes to the DNS settings and use the configuration file?";
    if !context.confirm(question, "DNS settings not changed")? {
        return Ok(());
    }
    let call = RESET_CONFIGURATION.call([&OWN_TAILNET]);
    let dns = context.api()?.call(call).await?;
    context.out.result("DNS settings reset; records and profiles were kept", &dns)
}

async fn get(api: &ApiClient) -> Result<ConfigurationResponse, ClientError> {
    api.call(GET_CONFIGURATION.call([&OWN_TAILNET])).await
}

async fn set_global(api: &ApiClient, addresses: Vec<String>) -> anyhow::Result<()> {
    let mut dns = get(api).await?;
    if let Some(servers) = with_exit_node_option(&addresses, &dns.nameservers) {
        dns.nameservers = servers;
        return set_all(api, dns).await;
    }
    let body = GlobalRequest { dns: Some(addresses) };
    api.send(SET_NAMESERVERS.call([&OWN_TAILNET]), &body).await?;
    Ok(())
}

async fn set_split(api: &ApiClient, domain: String, addresses: Vec<String>) -> anyhow::Result<()> {
    let mut dns = get(api).await?;
    let mut entries = dns.split.iter_mut();
    let entry = entries.find(|(name, _)| normal_domain(name) == normal_domain(&domain));
    ensure!(
        entry.is_some() || !addresses.is_empty(),
        "there is no split domain {domain:?}: see `dns settings`"
    );
    if let Some((_, old)) = entry
        && let Some(servers) = with_exit_node_option(&addresses, old)
    {
        *old = servers;
        return set_all(api, dns).await;
    }
    let body = Some([(domain, Some(addresses))].into());
    api.send(UPDATE_SPLIT_DNS.call([&OWN_TAILNET]), &body).await?;
    Ok(())
}

/// Returns the new name servers if one of them must keep the option `useWithExitNode`, which only
/// the endpoint for all settings accepts.
fn with_exit_node_option(addresses: &[String], old: &[Resolver]) -> Option<Vec<Resolver>> {
    let server = |address: &String| {
        let kept = old.iter().find(|resolver| resolver.address == *address);
        kept.cloned().unwrap_or_else(|| address.clone().into())
    };
    let servers: Vec<_> = addresses.iter().map(server).collect();
    let has_option = servers.iter().any(|resolver| resolver.use_with_exit_node);
    has_option.then_some(servers)
}

async fn set_all(api: &ApiClient, dns: ConfigurationResponse) -> anyhow::Result<()> {
    let split = dns.split.into_iter();
    let body = Configuration {
        nameservers: Some(dns.nameservers),
        split: Some(split.map(|(name, list)| (name, Some(list))).collect()),
        search_paths: Some(dns.search_paths),
        preferences: Some(dns.preferences),
    };
    api.send(SET_CONFIGURATION.call([&OWN_TAILNET]), &body).await?;
    Ok(())
}

fn table(dns: &ConfigurationResponse) -> Table {
    let mut table = Table::new(&["Setting", "Value"]);
    let mut row = |name: &str, value: &str| table.row([name.into(), value.into()]);
    row("nameservers", &joined(&dns.nameservers));
    for (domain, servers) in &dns.split {
        row(&format!("split {domain}"), &joined(servers));
    }
    row("search-domains", &dns.search_paths.join(", "));
    row("magic-dns", on_or_off(dns.preferences.magic_dns));
    row("override-local-dns", on_or_off(dns.preferences.override_local_dns));
    table
}

pub(super) fn joined(servers: &[Resolver]) -> String {
    let text = |server: &Resolver| match server.use_with_exit_node {
        true => format!("{} (also with an exit node)", server.address),
        false => server.address.clone(),
    };
    servers.iter().map(text).collect::<Vec<_>>().join(", ")
}
