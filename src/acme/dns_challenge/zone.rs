//! The base domain as the internet sees it: SOA, NS, the TXT records of challenges, and the
//! addresses of names with Funnel on.
//!
//! All other names of the zone exist without records, so a response does not tell if a node exists.
//! The name of the challenge for the cluster's own certificate is a second zone.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hickory_proto::op::{
    DEFAULT_MAX_PAYLOAD_LEN, Edns, Header, Message, MessageType, Metadata, OpCode, Query,
    ResponseCode,
};
use hickory_proto::rr::rdata::{NS, SOA, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::BinDecodable;
use hydrascale_cluster::Cluster;
use hydrascale_config::BuiltinDnsConfig;
use hydrascale_netmap::dns::{CHALLENGE_PREFIX, nodes_with_name};
use hydrascale_state::State;
use tokio::time::timeout;

use super::funnel::FunnelNames;
use super::metrics::DnsMetrics;
use super::provider::{ADDRESS_TTL_S, CHALLENGE_TTL_S};

/// Maximum length of a request. A query with the longest name, a cookie and padding is shorter.
pub(super) const REQUEST_BYTES_MAX: usize = 1024;
/// Time to live of the SOA and NS records, in seconds.
const APEX_TTL_S: u32 = 3600;
/// Time for the leader to confirm the state. After it, the resolver should ask another replica.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Age of the state up to which addresses are answered: Funnel works without a leader, as long as
/// replicas serve netmaps.
const STATE_AGE_MAX: Duration = Duration::from_mins(15);

/// Transport of a request, which limits the length of the response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

/// Function that returns the additional tailnet with certificates whose base domain contains a
/// name.
pub type AdditionalZones =
    Arc<dyn Fn(&str) -> BoxFuture<'static, Option<(Cluster, FunnelNames)>> + Send + Sync>;

/// Source of the responses of the name server.
pub(super) struct Zone {
    pub(super) config: BuiltinDnsConfig,
    pub(super) cluster: Cluster,
    pub(super) funnel: FunnelNames,
    pub(super) metrics: DnsMetrics,
    pub(super) additional: Option<AdditionalZones>,
}

impl Zone {
    /// Returns the response to a message; `None` if it is not a request.
    pub(super) async fn respond(&self, bytes: &[u8], transport: Transport) -> Option<Vec<u8>> {
        self.metrics.queries.inc();
        let header = Header::from_bytes(bytes).ok()?;
        if header.message_type != MessageType::Query {
            return None;
        }
        let mut response = Message::response(header.id, header.op_code);
        response.metadata = Metadata::response_from_request(&header.metadata);
        let Some(request) = decode(&header, bytes) else {
            response.metadata.response_code = ResponseCode::FormErr;
            return response.to_vec().ok();
        };
        // Resolvers randomise the case of the name, and expect it unchanged.
        response.queries.clone_from(&request.queries);
        if request.edns.is_some() {
            response.edns.insert(Edns::new()).set_max_payload(DEFAULT_MAX_PAYLOAD_LEN);
        }
        let additional = self.zone_of_additional_tailnet(&request).await;
        match additional.as_ref().unwrap_or(self).answers(&request).await {
            Ok((zone, answers)) => {
                response.metadata.authoritative = true;
                response
                    .authorities
                    .extend(answers.is_empty().then(|| self.soa(&zone, CHALLENGE_TTL_S)));
                response.answers = answers;
            }
            Err(code) => response.metadata.response_code = code,
        }
        let encoded = response.to_vec().ok()?;
        let datagram_max = usize::from(request.max_payload().min(DEFAULT_MAX_PAYLOAD_LEN));
        if transport == Transport::Udp && encoded.len() > datagram_max {
            return response.truncate().to_vec().ok();
        }
        Some(encoded)
    }

    /// The base domain of an additional tailnet is a zone of its own, with the same name servers.
    async fn zone_of_additional_tailnet(&self, request: &Message) -> Option<Self> {
        let name = to_text(&request.queries.first()?.name);
        let (cluster, funnel) = self.additional.as_ref()?(&name).await?;
        let zone = Name::from_ascii(format!("{}.", funnel.base_domain)).ok()?;
        Some(Self {
            config: BuiltinDnsConfig { zone, ..self.config.clone() },
            cluster,
            funnel,
            metrics: self.metrics.clone(),
            additional: None,
        })
    }

    /// Returns the zone of the question, and the answers.
    async fn answers(&self, request: &Message) -> Result<(Name, Vec<Record>), ResponseCode> {
        if request.op_code != OpCode::Query {
            return Err(ResponseCode::NotImp);
        }
        if request.version() != 0 {
            return Err(ResponseCode::BADVERS);
        }
        let Query { name, query_type, query_class, .. } =
            request.queries.first().ok_or(ResponseCode::FormErr)?;
        if *query_class != DNSClass::IN {
            return Err(ResponseCode::Refused);
        }
        let ns = |server: &Name| {
            Record::from_rdata(name.clone(), APEX_TTL_S, RData::NS(NS(server.clone())))
        };
        let zone = self.zone_of(name).await?;
        let answers = match (query_type, *name == zone) {
            (RecordType::AXFR | RecordType::IXFR, _) => Err(ResponseCode::Refused),
            (RecordType::SOA | RecordType::ANY, true) => Ok(vec![self.soa(&zone, APEX_TTL_S)]),
            (RecordType::NS, true) => Ok(self.config.nameservers.iter().map(ns).collect()),
            (RecordType::TXT | RecordType::ANY, _) => self.challenges(name).await,
            (RecordType::A | RecordType::AAAA, _) => self.addresses(name, *query_type).await,
            _ => Ok(Vec::new()),
        };
        Ok((zone, answers?))
    }

    /// Returns the zone that contains a name.
    async fn zone_of(&self, name: &Name) -> Result<Name, ResponseCode> {
        if self.config.zone.zone_of(name) {
            return Ok(self.config.zone.clone());
        }
        let wanted = to_text(name);
        if wanted.starts_with(CHALLENGE_PREFIX)
            && let Some(settings) = self.confirmed_state().await?.acme_settings()
            && settings.record_name == wanted
        {
            return Ok(name.clone());
        }
        Err(ResponseCode::Refused)
    }

    async fn confirmed_state(&self) -> Result<Arc<State>, ResponseCode> {
        let Ok(Ok(state)) = timeout(READ_TIMEOUT, self.cluster.linearizable()).await else {
            self.metrics.query_failures.inc();
            return Err(ResponseCode::ServFail);
        };
        Ok(state)
    }

    /// Returns the challenges at a name, including one that another replica has just stored.
    async fn challenges(&self, name: &Name) -> Result<Vec<Record>, ResponseCode> {
        let wanted = to_text(name);
        let Some(node_name) = wanted.strip_prefix(CHALLENGE_PREFIX) else {
            return Ok(Vec::new());
        };
        let state = self.confirmed_state().await?;
        let own = state.acme_challenge().filter(|challenge| challenge.record_name == wanted);
        let records = nodes_with_name(&state, node_name, &to_text(&self.config.zone))
            .flat_map(|id| state.dns_challenges_of(id))
            .filter(|challenge| challenge.name == wanted)
            .map(|challenge| &challenge.value)
            .chain(own.map(|challenge| &challenge.record_value))
            .filter_map(|value| TXT::try_from(value.clone()).ok())
            .map(|text| Record::from_rdata(name.clone(), CHALLENGE_TTL_S, RData::TXT(text)));
        Ok(records.collect())
    }

    /// Returns the addresses of the ingresses if the name has Funnel on.
    async fn addresses(&self, name: &Name, kind: RecordType) -> Result<Vec<Record>, ResponseCode> {
        if self.funnel.addresses.is_empty() {
            return Ok(Vec::new());
        }
        let is_usable = self.cluster.has_caught_up()
            && self.cluster.halted().is_none()
            && self.cluster.state_age() <= STATE_AGE_MAX;
        let newest = timeout(READ_TIMEOUT, (self.funnel.netmap_input_at)(self.cluster.changed().0));
        let Some(input) = newest.await.ok().flatten().filter(|_| is_usable) else {
            self.metrics.query_failures.inc();
            return Err(ResponseCode::ServFail);
        };
        if !self.funnel.contains(&input, &to_text(name)) {
            return Ok(Vec::new());
        }
        let addresses = self.funnel.addresses.iter();
        let all = addresses.map(|ip| Record::from_rdata(name.clone(), ADDRESS_TTL_S, (*ip).into()));
        Ok(all.filter(|record| record.record_type() == kind).collect())
    }

    /// Returns the SOA record. No server transfers the zone, so its serial and timers are unused.
    fn soa(&self, zone: &Name, ttl_s: u32) -> Record {
        let primary = self.config.nameservers.first().unwrap_or(zone).clone();
        let mailbox = zone.prepend_label("hostmaster").unwrap_or_else(|_| zone.clone());
        let soa = SOA::new(primary, mailbox, 1, 86_400, 7200, 3_600_000, CHALLENGE_TTL_S);
        Record::from_rdata(zone.clone(), ttl_s, RData::SOA(soa))
    }
}

/// Decodes a request with one question and the few records that a request can have.
fn decode(header: &Header, bytes: &[u8]) -> Option<Message> {
    let counts = header.counts;
    let records = counts.answers.max(counts.authorities).max(counts.additionals);
    if counts.queries != 1 || records > 2 || bytes.len() > REQUEST_BYTES_MAX {
        return None;
    }
    Message::from_vec(bytes).ok()
}

/// Returns a name in lower case, without a dot at the end.
fn to_text(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_ascii_lowercase()
}
