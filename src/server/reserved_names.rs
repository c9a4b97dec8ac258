//! Tells the registry of names what the state machine cannot find out itself: the names and addresses
//! to which the configuration refers, and those of a policy that was set without them.
//!
//! Only the leader proposes them, so that replicas with different configurations do not overwrite
//! each other.

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_cluster::{AppliedChange, Cluster};
use hydrascale_config::{Config, FurtherTailnetConfig};
use hydrascale_net::reloadable::Reloadable;
use hydrascale_netmap::dns::{DnsConfig, configured_records};
use hydrascale_proto::state::v1::{self as pb, ReserveNames};
use hydrascale_raft::Role;
use hydrascale_runtime::timers::next_tick;
use hydrascale_state::{ALIAS, EXTRA_RECORDS_MAX, Name, State};
use tokio::task::JoinSet;
use tokio::time::timeout_at;

/// Interval at which the names are compared without a change: this replica may have become leader.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Parts of the configuration that can refer to a name or an address of the tailnet.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Places {
    dns: DnsConfig,
    /// URLs of this server and of identity providers.
    hosts: Vec<String>,
}

impl Places {
    pub(super) fn of(config: &Config) -> Self {
        let issuers = config.oidc.providers.iter().map(|it| it.issuer.clone());
        Self {
            dns: config.dns.clone(),
            hosts: issuers.chain([config.server_url.to_string()]).collect(),
        }
    }

    pub(super) fn of_further_tailnet(config: &FurtherTailnetConfig) -> Self {
        let issuers = config.oidc.providers.iter().map(|it| it.issuer.clone());
        Self { dns: config.netmap.dns.clone(), hosts: issuers.collect() }
    }

    /// Returns the names of these places, and of the relays and the federated identities in a state.
    fn names(&self, state: &State) -> ReserveNames {
        let (dns, relays) = (&self.dns, state.derp_map().regions.unwrap_or_default());
        let relays = relays.values().flat_map(|region| &region.nodes);
        let trusts = state.oauth_clients().filter_map(|it| it.trust.as_ref());
        let with_address = dns.extra_records.iter().filter(|it| it.kind != ALIAS);
        let places = (self.hosts.iter().chain(&dns.global))
            .chain(dns.split.values().flatten())
            .chain(&dns.search_domains)
            .chain(dns.extra_records.iter().map(|it| &it.name))
            .chain(with_address.map(|it| &it.value))
            .chain(relays.map(|relay| &relay.host_name))
            .chain(trusts.map(|trust| &trust.issuer));
        let (mut labels, mut addresses) = (BTreeSet::new(), BTreeSet::new());
        for name in places.filter_map(|place| Name::in_place(place, &dns.base_domain)) {
            match name {
                Name::Host(label) => labels.insert(label),
                Name::Address(ip) if state.overlaps_tailnet(ip.into()) => {
                    addresses.insert(ip.to_string())
                }
                Name::Address(_) | Name::User(_) | Name::Account(_) => false,
            };
        }
        let list = |all: BTreeSet<String>| all.into_iter().take(2 * EXTRA_RECORDS_MAX).collect();
        ReserveNames {
            labels: list(labels),
            addresses: list(addresses),
            base_domain: dns.base_domain.clone(),
            aliases: aliases(dns, state),
        }
    }
}

/// Returns the aliases of `dns.extra_records`, or of the file `dns.extra_records_path`.
fn aliases(dns: &DnsConfig, state: &State) -> Vec<pb::ExtraRecord> {
    let records = configured_records(dns, state).into_iter();
    let aliases = records.filter(|it| it.r#type == ALIAS);
    let aliases =
        aliases.map(|it| pb::ExtraRecord { name: it.name, kind: it.r#type, value: it.value });
    aliases.take(EXTRA_RECORDS_MAX).collect()
}

/// Starts the task that keeps the names up to date while this replica is the leader.
pub(super) fn spawn(places: Reloadable<Places>, cluster: Cluster, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        loop {
            let mut changes = cluster.subscribe();
            reserve(&places.get(), &cluster).await;
            let changed = async {
                while changes.recv().await.is_ok_and(|applied| !concerns_names(&applied.change)) {}
            };
            // Both outcomes lead to the next comparison.
            let _ = timeout_at(next_tick(CHECK_INTERVAL).deadline(), changed).await;
        }
    });
}

/// Returns true for a new policy, other relays or records, and the creation of the tailnet.
fn concerns_names(change: &AppliedChange) -> bool {
    match change {
        AppliedChange::Change(change) => {
            change.policy || change.derp_map || change.settings || change.extra_records
        }
        AppliedChange::Reset => true,
    }
}

async fn reserve(places: &Places, cluster: &Cluster) {
    if cluster.status().role != Role::Leader {
        return;
    }
    if let Err(error) = cluster.complete_policy().await {
        tracing::debug!(%error, "cannot store the names that the policy uses, retrying");
    }
    let state = cluster.state();
    let names = places.names(&state);
    if state.configured_names() == names
        || cluster.is_outvoted(&["dns.extra_records", "dns.extra_records_path", "dns.base_domain"])
    {
        return;
    }
    if let Err(error) = cluster.propose(names.into()).await {
        tracing::debug!(%error, "cannot reserve the names that the configuration uses, retrying");
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_netmap::dns::ExtraRecord;
    use hydrascale_state::testing::op;

    use super::*;
    use hydrascale_api::testing::TestTailnet;

    fn dns(names: &[&str]) -> Places {
        let record = |name: &&str| ExtraRecord {
            name: (*name).to_owned(),
            kind: "A".to_owned(),
            value: "100.64.0.9".to_owned(),
        };
        let dns = DnsConfig {
            base_domain: "tn.example.org".to_owned(),
            extra_records: names.iter().map(record).collect(),
            global: vec!["100.64.0.53".to_owned()],
            ..DnsConfig::default()
        };
        let hosts = vec!["https://sso.id.tn.example.org:8443/realm".to_owned()];
        Places { dns, hosts }
    }

    #[tokio::test]
    async fn names_below_the_base_domain_and_addresses_are_reserved_while_they_are_configured() {
        let cluster = TestTailnet::new().await.cluster;
        let names = ["wiki.tn.example.org", "git.example.org", "a.b.tn.example.org"];
        reserve(&dns(&names), &cluster).await;
        let names = cluster.state().configured_names();
        assert_eq!(names.labels, ["b", "id", "wiki"]);
        assert_eq!(names.addresses, ["100.64.0.53", "100.64.0.9"]);
        assert_eq!(cluster.state().extra_records(), None);
        reserve(&dns(&[]), &cluster).await;
        assert_eq!(cluster.state().configured_names().labels, ["id"]);
    }

    #[tokio::test]
    async fn the_name_above_a_configured_search_domain_is_reserved() {
        let cluster = TestTailnet::new().await.cluster;
        let mut places = dns(&[]);
        places.dns.search_domains = vec!["eu.corp.tn.example.org".to_owned()];
        reserve(&places, &cluster).await;
        assert_eq!(cluster.state().configured_names().labels, ["corp", "id"]);
    }

    #[tokio::test]
    async fn a_node_that_took_the_name_of_a_record_first_is_in_the_cluster_status() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("mallory", "wiki", &[]).await;
        reserve(&dns(&["wiki.tn.example.org"]), &tailnet.cluster).await;
        let warnings = tailnet.cluster.report().warnings.join("\n");
        assert!(warnings.contains("nodes rename -i 1"), "{warnings}");
    }

    #[tokio::test]
    async fn a_configured_alias_takes_effect_and_its_target_keeps_its_name() {
        let mut tailnet = TestTailnet::new().await;
        tailnet.node("ann", "web", &[]).await;
        let mut places = dns(&[]);
        places.dns.extra_records.push(ExtraRecord {
            name: "git.example.org".to_owned(),
            kind: ALIAS.to_owned(),
            value: "Web.tn.example.org.".to_owned(),
        });
        reserve(&places, &tailnet.cluster).await;
        let state = tailnet.cluster.state();
        assert!(state.dns_aliases().map(|it| &it.value).eq(["web"]));
        assert_eq!(state.reserved_because("web"), None);
        assert_eq!(state.configured_names(), places.names(&state));
    }

    #[tokio::test]
    async fn a_policy_that_was_imported_gets_its_references() {
        let cluster = TestTailnet::new().await.cluster;
        cluster.ok(op::set_policy(r#"{"hosts": {"db": "100.64.0.1"}}"#)).await;
        reserve(&dns(&[]), &cluster).await;
        let address = "address:100.64.0.1".parse().unwrap();
        assert!(cluster.state().references_to(&address).policy);
    }
}
