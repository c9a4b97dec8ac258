//! DNS records and settings, and the certificates of nodes and of the cluster.

use hydrascale_proto::state::v1::{self, AcmeChallengeType, AcmeMode};
use hydrascale_state::ALIAS;

use super::draw::{DAY_MS, Draw, Drawn, Needs};

const LABELS: [&str; 4] = ["wiki", "db", "web-1", "mail"];
const DOMAINS: [&str; 3] = ["corp.example", "lab.example", "Corp.Example."];
/// Groups that the generated policies define.
const GROUPS: [&str; 2] = ["group:build", "group:run"];
const DIRECTORY_URL: &str = "https://ca.example/directory";

impl Draw<'_> {
    fn record(&self) -> v1::ExtraRecord {
        if self.chance(50) {
            return self.alias();
        }
        let (kind, value) =
            self.one_of([("A", "10.1.2.3"), ("A", "10.1.2.4"), ("AAAA", "fd00::3")]);
        v1::ExtraRecord {
            name: format!("{}.corp.example", self.one_of(LABELS)),
            kind: kind.into(),
            value: value.into(),
        }
    }

    /// Returns an alias of a node, of a service, or of a name that nothing may have yet.
    fn alias(&self) -> v1::ExtraRecord {
        let nodes = self.state.nodes().map(|node| node.given_name.clone());
        let services = self.state.services().iter().map(|service| service.name.clone());
        v1::ExtraRecord {
            name: format!("{}.corp.example", self.one_of(LABELS)),
            kind: ALIAS.into(),
            value: self.one_of(nodes.chain(services).chain([self.text(&LABELS)])),
        }
    }

    pub(super) fn set_extra_records(&self) -> Drawn<v1::SetExtraRecords> {
        Ok(v1::SetExtraRecords {
            records: self.subset(80, self.several(3, || self.record())),
            replaces: self.state.extra_records().map_or(0, |records| records.version),
        })
    }

    pub(super) fn add_dns_record(&self) -> Drawn<v1::AddDnsRecord> {
        let v1::ExtraRecord { name, kind, value } = self.record();
        Ok(v1::AddDnsRecord { name, kind, value })
    }

    pub(super) fn delete_dns_records(&self) -> Drawn<v1::DeleteDnsRecords> {
        let record = self.pick(self.state.added_dns_records()).ok_or(Needs("AddDnsRecord"))?;
        Ok(v1::DeleteDnsRecords {
            name: self.or_unknown(&record.name),
            value: self.maybe(50, || record.value.clone()),
        })
    }

    pub(super) fn reserve_names(&self) -> Drawn<v1::ReserveNames> {
        Ok(v1::ReserveNames {
            labels: self.texts(40, &LABELS),
            addresses: self.several(3, || format!("100.64.0.{}", self.range(1..20))),
            base_domain: self.text(&["", "example.org"]),
            aliases: self.several(3, || self.alias()),
        })
    }

    fn nameservers(&self) -> Vec<v1::Nameserver> {
        let server = |address| v1::Nameserver { address, use_with_exit_node: self.chance(30) };
        let addresses = ["9.9.9.9", "10.1.0.53", "https://dns.nextdns.io/abc123"];
        self.texts(50, &addresses).into_iter().map(server).collect()
    }

    fn split_domains(&self, domains: &[&str]) -> Vec<v1::SplitDomain> {
        let split = |domain| v1::SplitDomain { domain, servers: self.nameservers() };
        self.texts(50, domains).into_iter().map(split).collect()
    }

    pub(super) fn override_dns(&self) -> Drawn<v1::OverrideDns> {
        let overrides = || v1::DnsOverrides {
            global: self.maybe(50, || v1::Nameservers { servers: self.nameservers() }),
            split: self.maybe(40, || v1::SplitDns { domains: self.split_domains(&DOMAINS[..2]) }),
            search: self.maybe(40, || v1::SearchDomains { domains: self.texts(50, &DOMAINS[..2]) }),
            magic_dns: self.maybe(40, || self.chance(70)),
            override_local_dns: self.maybe(40, || self.chance(50)),
        };
        let set = self.maybe(80, overrides);
        Ok(v1::OverrideDns { set })
    }

    pub(super) fn patch_split_dns(&self) -> Drawn<v1::PatchSplitDns> {
        Ok(v1::PatchSplitDns {
            updates: self.split_domains(&DOMAINS),
            configured: self.split_domains(&DOMAINS[..2]),
        })
    }

    pub(super) fn put_dns_profile(&self) -> Drawn<v1::PutDnsProfile> {
        let users = self.state.users().flat_map(|user| user.groups.iter());
        let of_providers = users.map(|group| format!("group:{group}"));
        let of_policies = GROUPS.map(str::to_owned);
        let profile = Some(v1::DnsProfile {
            target: self.one_of(of_providers.chain(of_policies).chain(self.tags())),
            priority: self.range(0..3),
            servers: self.nameservers(),
            split: self.split_domains(&DOMAINS[..2]),
            search: self.texts(50, &DOMAINS),
        });
        Ok(v1::PutDnsProfile { profile })
    }

    pub(super) fn delete_dns_profile(&self) -> Drawn<v1::DeleteDnsProfile> {
        let profile = self.pick(self.state.dns_profiles());
        let target = self.or_unknown(&profile.ok_or(Needs("PutDnsProfile"))?.target);
        Ok(v1::DeleteDnsProfile { target })
    }

    pub(super) fn add_dns_challenge(&self) -> Drawn<v1::AddDnsChallenge> {
        let node = self.node()?;
        Ok(v1::AddDnsChallenge {
            node_id: node.id.0,
            name: format!("_acme-challenge.{}.tailnet.example", node.given_name),
            value: format!("value-{}", self.range(0..12)),
        })
    }

    pub(super) fn delete_dns_challenge(&self) -> Drawn<v1::DeleteDnsChallenge> {
        let challenge = self.pick(self.state.dns_challenges());
        let (node, challenge) = challenge.ok_or(Needs("AddDnsChallenge"))?;
        Ok(v1::DeleteDnsChallenge { node_id: node.0, challenge: Some(challenge.clone()) })
    }

    pub(super) fn set_funnel_records(&self) -> Drawn<v1::SetFunnelRecords> {
        Ok(v1::SetFunnelRecords {
            name: format!("{}.tailnet.example", self.one_of(LABELS)),
            addresses: self.texts(40, &["192.0.2.1", "192.0.2.2", "2001:db8::1"]),
        })
    }

    pub(super) fn set_acme_mode(&self) -> Drawn<v1::SetAcmeMode> {
        let mode = self.one_of([AcmeMode::Off, AcmeMode::TlsAndPlain, AcmeMode::TlsOnly]);
        Ok(v1::SetAcmeMode { mode: mode.into(), only_before_tailnet: self.chance(10) })
    }

    pub(super) fn configure_acme(&self) -> Drawn<v1::ConfigureAcme> {
        let kinds = [AcmeChallengeType::Http, AcmeChallengeType::TlsAlpn];
        let settings = || v1::AcmeSettings {
            hostname: self.text(&["control.example.com", "new.example.com"]),
            directory_url: DIRECTORY_URL.into(),
            challenge_type: self.one_of(kinds).into(),
            ..Default::default()
        };
        Ok(v1::ConfigureAcme {
            replica_id: self.replica()?.id.0,
            settings: self.maybe(85, settings),
            listener_error: self.text(&["", "", "address in use"]),
        })
    }

    pub(super) fn renew_acme_certificate(&self) -> Drawn<v1::RenewAcmeCertificate> {
        if self.state.acme_settings().is_some() || self.chance(15) {
            return Ok(v1::RenewAcmeCertificate {});
        }
        Err(Needs(match self.state.acme().mode() {
            AcmeMode::Off => "SetAcmeMode",
            AcmeMode::TlsAndPlain | AcmeMode::TlsOnly => "ConfigureAcme",
        }))
    }

    /// Advances the order by one step: account, order with its challenge, failure or certificate.
    pub(super) fn set_acme_progress(&self) -> Drawn<v1::SetAcmeProgress> {
        let row = self.state.acme();
        let mut progress = row.progress.clone().unwrap_or_default();
        progress.settings = self.state.acme_settings().cloned();
        progress.renewal_requests = row.renewal_requests;
        progress.challenge = None;
        if progress.account.is_none() {
            progress.account = Some(v1::AcmeAccount {
                url: "https://ca.example/account".into(),
                encrypted_key: self.bytes(),
                email: String::new(),
            });
        } else if progress.order.take().is_none() {
            progress.order = Some(v1::AcmeOrder {
                url: "https://ca.example/order".into(),
                encrypted_key: self.bytes(),
                created_at_ms: self.now.unix_ms(),
            });
            progress.challenge = Some(v1::AcmeChallenge {
                token: format!("{:x}", self.number()),
                ..Default::default()
            });
        } else {
            progress.failure = self.maybe(30, || v1::AcmeFailure {
                text: "rate limited".into(),
                count: 1,
                retry_at_ms: self.expiry_ms(),
                limited_until_ms: 0,
            });
            if progress.failure.is_none() {
                progress.certificate = Some(self.certificate());
            }
        }
        Ok(v1::SetAcmeProgress {
            replaces: row.progress_version,
            progress: self.maybe(95, || Box::new(progress)),
        })
    }

    fn certificate(&self) -> v1::AcmeCertificate {
        let after_days = |days| self.now.unix_ms().saturating_add_unsigned(days * DAY_MS);
        v1::AcmeCertificate {
            hostname: "control.example.com".into(),
            directory_url: DIRECTORY_URL.into(),
            chain_pem: "-----BEGIN CERTIFICATE-----".into(),
            encrypted_key: self.bytes(),
            not_before_ms: after_days(0),
            not_after_ms: after_days(90),
            obtained_at_ms: after_days(0),
            renew_at_ms: after_days(60),
            ..Default::default()
        }
    }
}
