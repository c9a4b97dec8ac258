//! Reports of agents. The sender says which address has connected; the history says whose it was.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use hydrascale_peer_proto::archive::v1::{self as pb, Entries, Party, Target};
use hydrascale_state::{Node, PastNode, PastNodes, State};
use hydrascale_types::uploads::{
    FLOWS_MAX, Flow, REPORTS_BYTES_MAX, REPORTS_MAX, Report, Reports, ReportsReply, VIEW_ITEMS_MAX,
};
use hydrascale_types::{NodeId, Timestamp, UserId};
use ipnet::IpNet;
use prost::Message as _;

use super::limits::{Account, Upload};
use super::{Intake, Refusal};
use crate::key::DAY;
use crate::segment::{Builder, address_bytes, encode_block};

/// Maximum size of the reports in a request after compression, in both directions.
const COMPRESSED_BYTES_MAX: usize = 1 << 20;
/// Difference between the clocks of a sender and the cluster that is taken as it is.
pub(super) const CLOCK_TOLERANCE: Duration = Duration::from_mins(5);

impl Intake {
    pub(super) async fn take_reports(&self, request: Request) -> Result<ReportsReply, Refusal> {
        let (head, body) = request.into_parts();
        let (state, node) = self.authenticate(&head.headers).await?;
        self.store_reports(state, &node, body).await
    }

    pub(crate) async fn store_reports(
        &self,
        state: Arc<State>,
        node: &Node,
        body: Body,
    ) -> Result<ReportsReply, Refusal> {
        self.limits.take_request(Upload::Reports, node.id)?;
        let Some(settings) = state.settings().filter(|settings| settings.connection_logs) else {
            let reason = "connection logs are off; turn them on with `hydrascale settings set connection_logs.enabled true`";
            return Err(Refusal::new(StatusCode::CONFLICT, reason));
        };
        let internet_destinations = settings.internet_destinations;
        let account = node
            .user_id
            .filter(|_| !node.is_tagged())
            .map_or(Account::Node(node.id), Account::User);
        self.limits.check_bytes(Upload::Reports, account)?;
        let archive = self.open(Arc::clone(&state))?;
        let (id, now) = (node.id, archive.now);
        let decode = move |json: Vec<u8>| {
            let sent = serde_json::from_slice(&json)
                .map_err(|error| Refusal::invalid(format!("invalid reports: {error}")))?;
            check(&sent)?;
            let entries = attribute(&state, id, sent, now);
            let block = encode_block(id.0, &entries).map_err(crate::Error::from)?;
            let has_news = entries
                .reports
                .iter()
                .any(|report| !report.flows.is_empty() || report.view.is_none());
            Ok((block, entries.reports.len(), has_news))
        };
        let (block, count, has_news) =
            self.decode(body, [COMPRESSED_BYTES_MAX, REPORTS_BYTES_MAX], decode).await?;
        let bytes = block.encoded_len();
        if bytes > COMPRESSED_BYTES_MAX {
            return Err(Refusal::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "the reports are too large; send fewer at once",
            ));
        }
        if count > 0 {
            self.submit(block, has_news).await?;
            self.limits.charge(Upload::Reports, account, bytes as u64, &archive);
            self.archive.metrics().reports.inc_by(count as u64);
        }
        Ok(ReportsReply { internet_destinations, time: self.cluster.now() })
    }
}

fn check(Reports { reports }: &Reports) -> Result<(), Refusal> {
    let flows: usize = reports.iter().map(|report| report.flows.len()).sum();
    let is_wide =
        |report: &Report| report.routes.len().max(report.hidden_ports.len()) > VIEW_ITEMS_MAX;
    if reports.len() > REPORTS_MAX || flows > FLOWS_MAX || reports.iter().any(is_wide) {
        let reason = format!(
            "a request can have {REPORTS_MAX} reports, {FLOWS_MAX} flows, and {VIEW_ITEMS_MAX} routes or ports in a report"
        );
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, reason));
    }
    if reports.iter().any(|report| report.from > report.until) {
        return Err(Refusal::invalid("a report must start before its end"));
    }
    Ok(())
}

pub(super) fn party_of(past: &PastNodes<'_>, node: PastNode) -> Party {
    Party {
        node_id: node.id.0,
        node: node.name,
        user_id: node.user.map_or(0, |id| id.0),
        user: node.user.map(|id: UserId| past.user_name(id)).unwrap_or_default(),
        tags: node.tags,
    }
}

/// Names the people behind the addresses, and drops what the sender cannot have seen.
pub(crate) fn attribute(state: &State, sender: NodeId, sent: Reports, now: Timestamp) -> Entries {
    let oldest = now.saturating_sub(crate::tailnet::age_max(state));
    let reports = Vec::from_iter(sent.reports.into_iter().filter(|report| report.until >= oldest));
    let start = |report: &Report| report.from.max(report.until.saturating_sub(DAY));
    let since = reports.iter().map(start).fold(now, Timestamp::min).saturating_sub(CLOCK_TOLERANCE);
    let past = state.past_nodes(since);
    let versions = Vec::from_iter(past.all(sender));
    let (exits, subnets): (BTreeSet<IpNet>, BTreeSet<IpNet>) =
        versions.iter().flat_map(|node| &node.routes).partition(|route| route.prefix_len() == 0);
    let mut attribution = Attribution {
        addresses: versions.iter().flat_map(|node| node.addresses.iter().copied()).collect(),
        is_exit_node: !exits.is_empty(),
        names_internet: state.settings().is_some_and(|settings| settings.internet_destinations),
        latest: now.saturating_add(CLOCK_TOLERANCE),
        builder: Builder::default(),
        sources: BTreeMap::new(),
        past: &past,
        subnets,
        sender,
    };
    reports.into_iter().for_each(|report| attribution.add(report));
    attribution.builder.entries
}

struct Attribution<'a> {
    past: &'a PastNodes<'a>,
    sender: NodeId,
    /// What the sender has had during its reports.
    addresses: BTreeSet<IpAddr>,
    subnets: BTreeSet<IpNet>,
    is_exit_node: bool,
    names_internet: bool,
    latest: Timestamp,
    builder: Builder,
    /// Parties of the sources of the current report whose nodes the agent has named.
    sources: BTreeMap<(IpAddr, u64), u32>,
}

impl Attribution<'_> {
    fn add(&mut self, report: Report) {
        let until = report.until.min(self.latest);
        let Some(own) = self.past.node(self.sender, until) else { return };
        let reporter = self.builder.index(&party_of(self.past, own));
        self.sources.clear();
        let flows = report
            .flows
            .iter()
            .filter_map(|flow| self.flow(flow, report.is_per_peer, until))
            .collect();
        let routes =
            report.routes.iter().map(IpNet::trunc).filter(|route| self.subnets.contains(route));
        let view = pb::View {
            is_per_peer: report.is_per_peer,
            hidden_ports: BTreeSet::from_iter(report.hidden_ports)
                .into_iter()
                .map(u32::from)
                .collect(),
            routes: BTreeSet::from_iter(routes).iter().map(ToString::to_string).collect(),
        };
        self.builder.entries.reports.push(pb::Report {
            id: report.id,
            reporter,
            from_ms: report.from.min(until).unix_ms(),
            until_ms: until.unix_ms(),
            view: (!report.has_losses).then_some(view),
            flows,
        });
    }

    fn flow(&mut self, flow: &Flow, is_per_peer: bool, until: Timestamp) -> Option<pb::Flow> {
        let target = match flow.destination {
            _ if is_per_peer => Target::Peer,
            Some(to) if self.addresses.contains(&to) => Target::Node,
            Some(to) if self.is_routed(to) => Target::Subnet,
            Some(_) | None if self.is_exit_node => Target::Internet,
            Some(_) | None => return None,
        };
        let is_named = matches!(target, Target::Node | Target::Subnet)
            || target == Target::Internet && self.names_internet;
        let destination = flow.destination.filter(|_| is_named);
        let before_end = |at: Timestamp| {
            u32::try_from(until.saturating_since(at).min(DAY).as_millis()).unwrap_or(0)
        };
        Some(pb::Flow {
            source: self.source(flow),
            source_address: address_bytes(flow.source),
            target: target.into(),
            destination: destination.map(address_bytes).unwrap_or_default(),
            protocol: destination.map_or(0, |_| flow.protocol.into()),
            port: destination.map_or(0, |_| flow.port.into()),
            first_ms: before_end(flow.first),
            last_ms: before_end(flow.last.max(flow.first)),
            connections: if is_per_peer { 0 } else { flow.connections },
            sent: flow.sent,
            received: flow.received,
        })
    }

    /// A connector can have thousands of routes, so each length is looked up.
    fn is_routed(&self, address: IpAddr) -> bool {
        let mut prefixes = std::iter::successors(Some(IpNet::from(address)), IpNet::supernet);
        prefixes.any(|prefix| self.subnets.contains(&prefix))
    }

    fn source(&mut self, flow: &Flow) -> u32 {
        let key = flow.source_node.map(|node| (flow.source, node));
        if let Some(index) = key.and_then(|key| self.sources.get(&key)) {
            return *index;
        }
        let holder = self.past.holder(flow.source, flow.source_node.map(NodeId), flow.first);
        let unknown = || Party { node: flow.source.to_string(), ..Party::default() };
        let index =
            self.builder.index(&holder.map_or_else(unknown, |node| party_of(self.past, node)));
        self.sources.extend(key.map(|key| (key, index)));
        index
    }
}
