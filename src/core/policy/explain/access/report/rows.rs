//! The rows of a report.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_proto::state::v1::AccessState;
use hydrascale_state::{State, User};
use hydrascale_types::{LimitExceeded, Meter, NodeId, Timestamp};
use ipnet::IpNet;

use super::super::list::HostsReport;
use super::super::permits::{Permit, Spellings, named_term};
use super::super::region::{Hosts, Owners, Set as _};
use super::holders::{Holder, Membership};
use super::selection::Selection;
use super::usage::UsageJudge;
use super::{HolderKind, REPORT, ReportRow, Tenure};
use crate::cost_limits::strings_bytes;
use crate::document::localpart_domain;
use crate::engine::Engine;
use crate::explain::Connection;
use crate::plan::term::TermNo;
use crate::requestable::user_of_party;
use crate::selector::Selector;
use crate::selector::owner::Owner;
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;

/// Maximum memory of the rows, enough for about 250,000.
pub(super) const BYTES_MAX: u64 = 256 << 20;
/// Maximum number of nodes whose names are repeated in the rows of all holders of a rule.
const REPEATED_NODES_MAX: usize = 5;

/// A permit, with the sources and the hosts that a query selects.
pub(super) struct SelectedPermit<'a> {
    pub(super) permit: Permit<'a>,
    pub(super) sources: Vec<TermNo>,
    pub(super) hosts: Arc<Hosts>,
    pub(super) needs_exit_node: bool,
    /// Ports and capabilities as text, formatted once for all sources.
    pub(super) ports: OnceCell<Vec<String>>,
}

/// Rows under construction.
pub(super) struct Rows<'a> {
    engine: &'a Engine,
    state: &'a State,
    selection: &'a Selection,
    /// Nodes of the queried destination.
    wanted: &'a NodeSet,
    steps: &'a Meter,
    bytes: Meter,
    spellings: Spellings<'a>,
    /// Hosts at which each holder has, or may request, the port of SSH.
    ssh_ports: BTreeMap<Holder, Vec<Arc<Hosts>>>,
    /// Nodes that run Tailscale SSH.
    ssh_servers: OnceCell<NodeSet>,
    exit_node_peers: OnceCell<NodeSet>,
    judge: Option<UsageJudge<'a>>,
    list: Vec<ReportRow>,
}

impl<'a> Rows<'a> {
    pub(super) fn new(
        engine: &'a Engine,
        state: &'a State,
        selection: &'a Selection,
        wanted: &'a NodeSet,
        steps: &'a Meter,
    ) -> Self {
        Self {
            engine,
            state,
            selection,
            wanted,
            steps,
            bytes: Meter::new("report_bytes", BYTES_MAX),
            spellings: Spellings::of(engine.document()),
            ssh_ports: BTreeMap::new(),
            ssh_servers: OnceCell::new(),
            exit_node_peers: OnceCell::new(),
            judge: selection.seen.as_deref().map(|seen| UsageJudge::new(engine, state, seen)),
            list: Vec::new(),
        }
    }

    /// Adds a row for each holder in a source of a permit. Ports must be added before SSH logins.
    pub(super) fn add(
        &mut self,
        selected: &SelectedPermit<'_>,
        term: TermNo,
        reached: &Arc<Hosts>,
        holders: &BTreeMap<Holder, Membership>,
    ) -> Result<(), LimitExceeded> {
        self.steps.charge(holders.len(), REPORT)?;
        let Some((source, postures)) =
            named_term(self.engine, term).filter(|_| !holders.is_empty() && !reached.is_empty())
        else {
            return Ok(());
        };
        let permit = &selected.permit;
        let common = self.describe_rule(selected, source, postures);
        self.bytes.charge(row_bytes(&common), REPORT)?;
        let is_shared = permit.destination.owners() == Owners::Any;
        let has_details = !self.selection.is_brief;
        let shared_names = (is_shared && has_details).then(|| self.host_names(permit, reached));
        let opens_ssh =
            permit.ports.iter().any(|open| Connection::SSH.is_within(open.protocol, &open.ports));
        let shared_watch = OnceCell::new();
        for (holder, membership) in holders {
            let Some((devices, hosts)) = self.ends(permit, reached, holder, membership) else {
                continue;
            };
            let mut row = ReportRow { devices, ..common.clone() };
            if has_details && (self.selection.group.is_none() || *holder == Holder::Group) {
                row.hosts = shared_names.clone().unwrap_or_else(|| self.host_names(permit, &hosts));
            }
            self.describe_holder(&mut row, holder);
            self.describe_tenure(&mut row, holder, source, membership);
            if !has_details {
                row.devices.clear();
            } else if selected.needs_exit_node && self.lacks_exit_node(membership) {
                row.notes.push("no rule allows an exit node".to_owned());
            }
            if !self.describe_login(&mut row, holder, permit, &hosts) {
                self.steps.charge(row_bytes(&row), REPORT)?;
                continue;
            }
            row.usage = self.judge.as_ref().and_then(|judge| {
                let watch = || judge.watched_since(permit, &hosts);
                let since = if is_shared { *shared_watch.get_or_init(watch) } else { watch() };
                judge.usage(permit, &hosts, holder, since)
            });
            if opens_ssh {
                self.ssh_ports.entry(holder.clone()).or_default().push(hosts);
            }
            self.bytes.charge(row_bytes(&row), REPORT)?;
            self.steps.charge(1, REPORT)?;
            self.list.push(row);
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Vec<ReportRow> {
        if self.selection.is_brief {
            return self.list;
        }
        mark_namesakes(self.list.iter_mut());
        self.list.sort_by_cached_key(|row| (row.kind, row.name.clone()));
        self.list
    }

    /// Returns the names of a holder's nodes and the hosts that they reach; `None` if they reach no
    /// other host.
    fn ends(
        &self,
        permit: &Permit<'_>,
        reached: &Arc<Hosts>,
        holder: &Holder,
        membership: &Membership,
    ) -> Option<(Vec<String>, Arc<Hosts>)> {
        let table = &self.engine.table;
        let hosts = match (permit.destination.owners(), holder) {
            (Owners::Any, _) => Arc::clone(reached),
            (_, Holder::User(user)) => {
                let owned = table.owned(*user).iter().copied();
                let own = NodeSet::of(owned.filter(|index| reached.nodes.contains(*index)));
                self.steps.add(own.words().len());
                (!own.is_empty()).then(|| Hosts::of_nodes(own))?
            }
            (_, Holder::Group) if self.selection.destination.is_none() => Arc::default(),
            _ => return None,
        };
        let is_only_host = |index: usize| {
            hosts.nodes.contains(index) && hosts.addresses.is_empty() && hosts.nodes.len() == 1
        };
        let others = membership.nodes.iter().filter(|index| !is_only_host(**index));
        let nodes = others.filter_map(|index| table.node(*index));
        let devices = Vec::from_iter(nodes.map(|node| self.node_name(node.id)));
        (devices.is_empty() == membership.nodes.is_empty()).then_some((devices, hosts))
    }

    /// Judges only present access: a request or a login can add an exit node.
    fn lacks_exit_node(&self, membership: &Membership) -> bool {
        let exit_nodes = &self.engine.table.approved_routes.exit_nodes;
        let peers = self.exit_node_peers.get_or_init(|| self.engine.exit_node_peers());
        let has_one = |index: &usize| peers.contains(*index) || exit_nodes.contains(*index);
        !membership.needs_request
            && !membership.nodes.is_empty()
            && !membership.nodes.iter().any(has_one)
    }

    fn describe_rule(
        &self,
        selected: &SelectedPermit<'_>,
        source: &Selector,
        postures: &[String],
    ) -> ReportRow {
        let permit = &selected.permit;
        let via = permit.destination.via;
        let notes = [
            (!postures.is_empty()).then(|| format!("needs {}", postures.join(" or "))),
            (!via.is_empty()).then(|| format!("via {}", via.join(" or "))),
            permit.needs_check().then(|| "needs an SSH check".to_owned()),
        ];
        ReportRow {
            rule: permit.rule.to_string(),
            line: permit.line(self.engine.document()),
            source: self.spellings.get(source).to_owned(),
            destination: self.spellings.get(permit.destination.selector).to_owned(),
            ports: selected.ports.get_or_init(|| permit.services(self.steps).texts()).clone(),
            ssh_users: permit.login_users(self.engine.document()).to_vec(),
            notes: notes.into_iter().flatten().collect(),
            ..ReportRow::default()
        }
    }

    fn describe_holder(&self, row: &mut ReportRow, holder: &Holder) {
        (row.kind, row.id, row.name) = match holder {
            Holder::Group => (HolderKind::Group, String::new(), row.source.clone()),
            Holder::User(id) => {
                let name = self.user(holder).map(User::login_name).unwrap_or_default();
                (HolderKind::User, id.to_string(), name)
            }
            Holder::Node(id) => (HolderKind::Node, id.to_string(), self.node_name(*id)),
            Holder::Subnets(subnets) => (HolderKind::Subnet, String::new(), subnets.clone()),
        };
        if row.kind == HolderKind::User && row.devices.is_empty() && !self.selection.is_brief {
            row.notes.push("no active device".to_owned());
        }
    }

    fn describe_tenure(
        &self,
        row: &mut ReportRow,
        holder: &Holder,
        source: &Selector,
        membership: &Membership,
    ) {
        if let Some(user) = self.user(holder).filter(|user| user.is_guest()) {
            row.access = Tenure::Guest;
            row.until = user.ends_at();
            row.approvers.extend(
                user.guest
                    .iter()
                    .map(|guest| guest.inviter.clone())
                    .filter(|name| !name.is_empty()),
            );
            return;
        }
        let (Some(user), Selector::Group(name)) = (self.user(holder), source) else {
            return;
        };
        if membership.needs_request {
            let group = self.state.requestable_group(name);
            let parties = group.into_iter().flat_map(|group| &group.approvers);
            row.access = Tenure::Requestable;
            row.approvers.extend(parties.filter_map(|party| match user_of_party(party) {
                Some(id) => self.state.user(id).map(|approver| approver.login_name()),
                None => Some(party.clone()),
            }));
            return;
        }
        let mut active =
            user.access.iter().filter(|request| request.state() == AccessState::Active);
        let Some(request) = active.find(|request| request.group == *name) else {
            return;
        };
        let names = &self.engine.document().names;
        self.steps.add(names.groups.get(name).map_or(0, Vec::len));
        if !Owner::User(user).matches(source, names, &self.engine.table.users) {
            row.access = Tenure::Temporary;
            row.approvers.push(request.decided_by.clone());
            row.until = Some(Timestamp::from_unix_ms(request.until_ms));
        }
    }

    /// Completes the row of an SSH rule. Returns false if the rule gives the holder no account.
    fn describe_login(
        &self,
        row: &mut ReportRow,
        holder: &Holder,
        permit: &Permit<'_>,
        hosts: &Hosts,
    ) -> bool {
        let Some(login) = permit.login.filter(|_| *holder != Holder::Group) else {
            return true;
        };
        let own = self.user(holder).and_then(|user| login.localpart(&self.engine.table, user.id));
        row.ssh_users.retain(|user| localpart_domain(user).is_none());
        row.ssh_users.extend(own.map(str::to_owned));
        if self.selection.is_brief {
            return !row.ssh_users.is_empty();
        }
        let opened = self.ssh_ports.get(holder).map_or(&[][..], Vec::as_slice);
        self.steps.add(opened.len() * (1 + hosts.nodes.words().len() / 8));
        // The report on a group does not read the other rules of its members.
        if self.selection.group.is_none()
            && !opened.iter().any(|open| open.nodes.intersects(&hosts.nodes))
        {
            row.notes.push("port 22 is closed".to_owned());
        }
        if !self
            .ssh_servers
            .get_or_init(|| self.engine.ssh_servers(self.state))
            .intersects(&hosts.nodes)
        {
            row.notes.push("Tailscale SSH is off".to_owned());
        }
        !row.ssh_users.is_empty()
    }

    /// Returns one name for all nodes that a permit opens, unless they are listed individually.
    fn collective_name(&self, permit: &Permit<'_>, nodes: &NodeSet) -> Option<String> {
        let (queried, _) = self.selection.destination.as_ref()?;
        if nodes == self.wanted && nodes.len() > 1 {
            return Some(queried.clone());
        }
        let is_repeated = self.selection.user.is_none()
            && self.selection.group.is_none()
            && permit.destination.owners() == Owners::Any;
        // A rule with `via` opens only some of the nodes in its destination.
        if !is_repeated || nodes.len() <= REPEATED_NODES_MAX || !permit.destination.via.is_empty() {
            return None;
        }
        let opened = self.spellings.get(permit.destination.selector);
        Some(if queried == "*" { opened.to_owned() } else { format!("{opened} within {queried}") })
    }

    fn host_names(&self, permit: &Permit<'_>, hosts: &Hosts) -> Vec<String> {
        let table = &self.engine.table;
        let mut names = match self.collective_name(permit, &hosts.nodes) {
            Some(name) => vec![name],
            None => table.nodes_at(&hosts.nodes).map(|node| self.node_name(node.id)).collect(),
        };
        if !hosts.addresses.is_empty() {
            let mut services = BTreeSet::new();
            let mut named = Vec::new();
            for hosted in self.engine.services() {
                for ip in
                    hosted.service.addresses.iter().filter(|ip| hosts.addresses.contains(**ip))
                {
                    services.insert(hosted.service.name.clone());
                    named.push(IpNet::from(*ip));
                }
            }
            let addresses = hosts.addresses.minus(&AddressSet::of(named));
            names.extend(services);
            names.extend(HostsReport::of(&Hosts { addresses, ..Hosts::default() }, table).networks);
            self.steps.add(self.engine.plan.services.len());
        }
        self.steps.add(4 * names.len());
        names
    }

    fn node_name(&self, id: NodeId) -> String {
        self.state.node(id).map(|node| node.given_name.clone()).unwrap_or_default()
    }

    fn user(&self, holder: &Holder) -> Option<&User> {
        let Holder::User(id) = holder else { return None };
        self.engine.table.users.user(*id)
    }
}

/// Adds the ID to the name of each user who shares it with another.
pub(super) fn mark_namesakes<'a>(rows: impl Iterator<Item = &'a mut ReportRow>) {
    let mut by_name: BTreeMap<String, Vec<&mut ReportRow>> = BTreeMap::new();
    for row in rows.filter(|row| row.kind == HolderKind::User) {
        by_name.entry(row.name.clone()).or_default().push(row);
    }
    let shared =
        by_name.into_values().filter(|rows| rows.windows(2).any(|pair| pair[0].id != pair[1].id));
    for row in shared.flatten() {
        row.name = format!("{} (ID {})", row.name, row.id);
    }
}

pub(super) fn row_bytes(row: &ReportRow) -> usize {
    let lists = [&row.devices, &row.hosts, &row.ports, &row.ssh_users, &row.notes, &row.approvers];
    let texts = lists.into_iter().flatten().chain([&row.name, &row.source, &row.destination]);
    size_of::<ReportRow>() + strings_bytes(texts)
}
