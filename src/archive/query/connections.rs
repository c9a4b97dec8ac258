//! Sums of the connections that match a filter.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use hydrascale_api_types::archive::{ConnectionRow, Connections};
use hydrascale_api_types::readable::format_time;
use hydrascale_peer_proto::archive::v1::{Block, Entries, Flow, Party, Target, Usage};
use hydrascale_policy::explain::{Connection, Question};
use hydrascale_runtime::blocking::spawn_blocking;
use hydrascale_state::{Node, State};
use hydrascale_types::Timestamp;
use ipnet::IpNet;

use super::{NodeFilter, UserFilter, check_names, render_party};
use crate::key::{self, CONNECTIONS, DAY, Key};
use crate::segment::{address, decode_block, party};
use crate::tailnet::by_dir;
use crate::{Error, TailnetArchive, digest};

/// Maximum number of rows in a result.
const ROWS_MAX: usize = 100_000;
/// Maximum size of the objects that a query reads, and of the blocks that it decodes. Both take
/// about as long as a request may.
const READ_BYTES_MAX: u64 = 4 << 30;
const DECODED_BYTES_MAX: usize = 512 << 20;
/// Number of directories that are read ahead, and decoded side by side.
const DIRS_AT_ONCE: usize = 4;
/// Number of names or periods in a warning.
const EXAMPLES_MAX: usize = 5;

/// Connections to sum up.
#[derive(Clone, Debug)]
pub struct ConnectionFilter {
    to: Destination,
    connection: Connection,
    /// Person at the source.
    pub user: Option<UserFilter>,
    /// Node or tag at the source.
    pub from: Option<NodeFilter>,
    period: [Timestamp; 2],
}

#[derive(Clone, Debug)]
enum Destination {
    Any,
    /// A node, including what it routes.
    Node(NodeFilter),
    Addresses(IpNet),
    Internet,
}

impl ConnectionFilter {
    /// Reads a destination, which may have a port, and a protocol.
    ///
    /// # Errors
    /// One of them is invalid.
    pub fn new(
        state: &State,
        to: Option<&str>,
        proto: Option<&str>,
        period: [Timestamp; 2],
    ) -> Result<Self, Error> {
        let text = to.map_or("*", str::trim);
        // The end of an IPv6 prefix is not a port.
        let target =
            text.parse::<IpNet>().map_or_else(|_| text.to_owned(), |prefix| format!("[{prefix}]"));
        let Question { dst, connection, .. } =
            Question::parse("*", &target, proto).map_err(|error| error.reason)?;
        let to =
            match (dst.as_str(), dst.parse::<IpAddr>().map(IpNet::from).or_else(|_| dst.parse())) {
                (_, Ok(prefix)) => Destination::Addresses(prefix),
                ("*", _) => Destination::Any,
                ("internet" | "autogroup:internet", _) => Destination::Internet,
                (name, _) => Destination::Node(NodeFilter::new(state, name)?),
            };
        Ok(Self { to, connection, user: None, from: None, period })
    }

    const fn node(&self) -> Option<&NodeFilter> {
        if let Destination::Node(node) = &self.to { Some(node) } else { None }
    }

    fn may_be_in(&self, block: &Block) -> bool {
        self.node().is_none_or(|node| node.may_be_in(block))
            && self.user.as_ref().is_none_or(|user| user.may_be_in(block))
    }

    fn has_source(&self, source: &Party) -> bool {
        self.user.as_ref().is_none_or(|user| user.matches(source))
            && self.from.as_ref().is_none_or(|node| node.matches(source))
    }

    /// The traffic of a peer may have used any port.
    fn has_destination(&self, flow: &Flow) -> bool {
        let is_place = match &self.to {
            Destination::Any | Destination::Node(_) => true,
            Destination::Addresses(prefix) => {
                address(&flow.destination).is_some_and(|to| prefix.contains(&to))
            }
            Destination::Internet => flow.target() == Target::Internet,
        };
        let Connection { port, protocol } = self.connection;
        let is_port = port.is_none_or(|port| u32::from(port) == flow.port)
            && protocol.is_none_or(|number| u32::from(number) == flow.protocol);
        is_place && (is_port || flow.target() == Target::Peer)
    }

    /// Returns true if connections that match would have reached this node. Without a destination,
    /// only nodes with an agent count.
    fn concerns(&self, node: &Node, usage: Option<&Usage>) -> bool {
        let own = [node.ipv4.map(IpAddr::from), node.ipv6.map(IpAddr::from)];
        let (exits, subnets): (Vec<&IpNet>, Vec<&IpNet>) =
            node.approved_routes.iter().partition(|route| route.prefix_len() == 0);
        match &self.to {
            Destination::Any => usage.is_some(),
            Destination::Internet => !exits.is_empty(),
            Destination::Node(filter) if usage.is_some_and(|usage| filter.has_named(usage)) => true,
            Destination::Node(filter) => filter.matches(&Party {
                node_id: node.id.0,
                node: node.given_name.clone(),
                tags: node.tags.clone(),
                ..Party::default()
            }),
            Destination::Addresses(prefix) => {
                own.iter().flatten().any(|address| prefix.contains(address))
                    || subnets.iter().any(|route| route.contains(prefix) || prefix.contains(*route))
            }
        }
    }
}

/// What the rows of a result differ in. `P` is a party, or its index in a block.
#[derive(Clone, PartialEq, Eq, Hash)]
struct RowKey<P> {
    source: P,
    reporter: P,
    target: Target,
    destination: Option<IpAddr>,
    protocol: u32,
    port: u32,
}

#[derive(Clone, Copy)]
struct Sum {
    first_ms: i64,
    last_ms: i64,
    /// Connections, bytes sent and bytes received.
    counts: [u64; 3],
}

type Sums<P> = HashMap<RowKey<P>, Sum>;

fn add<P: Eq + std::hash::Hash>(sums: &mut Sums<P>, key: RowKey<P>, new: Sum) {
    let join = |sum: &mut Sum| {
        sum.first_ms = sum.first_ms.min(new.first_ms);
        sum.last_ms = sum.last_ms.max(new.last_ms);
        sum.counts =
            std::array::from_fn(|index| sum.counts[index].saturating_add(new.counts[index]));
    };
    sums.entry(key).and_modify(join).or_insert(new);
}

/// Nodes and IDs of reports.
type Seen = HashSet<(u64, u64)>;

/// Sums up blocks, without the reports in `earlier`. Returns the other reports too.
fn scan(
    filter: &ConnectionFilter,
    blocks: &[Block],
    earlier: &Seen,
) -> io::Result<(Sums<Party>, Seen)> {
    let (mut sums, mut seen) = (Sums::new(), Seen::new());
    for block in blocks {
        let mut entries = decode_block(block)?;
        entries.reports.retain(|report| {
            let id = (block.node_id, report.id);
            !earlier.contains(&id) && seen.insert(id)
        });
        for (key, sum) in sum_up(filter, &entries) {
            let RowKey { source, reporter, target, destination, protocol, port } = key;
            let [source, reporter] = [source, reporter].map(|index| party(&entries, index).clone());
            add(&mut sums, RowKey { source, reporter, target, destination, protocol, port }, sum);
        }
    }
    Ok((sums, seen))
}

fn sum_up(filter: &ConnectionFilter, entries: &Entries) -> Sums<u32> {
    let [since_ms, until_ms] = filter.period.map(Timestamp::unix_ms);
    let is_source = Vec::from_iter(entries.parties.iter().map(|source| filter.has_source(source)));
    let mut sums = Sums::new();
    for report in &entries.reports {
        if filter.node().is_some_and(|node| !node.matches(party(entries, report.reporter))) {
            continue;
        }
        for flow in
            report.flows.iter().filter(|flow| is_source.get(flow.source as usize) == Some(&true))
        {
            let [first_ms, last_ms] =
                [flow.first_ms, flow.last_ms].map(|ms| report.until_ms - i64::from(ms));
            if first_ms <= until_ms && last_ms >= since_ms && filter.has_destination(flow) {
                let (source, reporter, target) = (flow.source, report.reporter, flow.target());
                let destination = address(&flow.destination).filter(|_| target != Target::Node);
                let key = RowKey {
                    source,
                    reporter,
                    target,
                    destination,
                    protocol: flow.protocol,
                    port: flow.port,
                };
                add(
                    &mut sums,
                    key,
                    Sum { first_ms, last_ms, counts: [flow.connections, flow.sent, flow.received] },
                );
            }
        }
    }
    sums
}

impl TailnetArchive {
    /// Sums up the connections that match.
    ///
    /// # Errors
    /// The archive cannot be read, a name is unknown, or the query is too large.
    pub async fn connections(&self, filter: ConnectionFilter) -> Result<Connections, Error> {
        let filter = Arc::new(filter);
        let inbox = self.inbox().await?;
        let usage = self.usage_with(inbox.clone()).await?;
        let mut sums = self.scan_all(&filter, inbox, &usage).await?;
        if sums.is_empty() {
            check_names(filter.user.as_ref(), filter.node().into_iter().chain(&filter.from))?;
        }
        let mut rows = Vec::from_iter(sums.drain().map(|(key, sum)| render(&key, sum)));
        rows.sort_by(|one, other| {
            let by_names = |row: &ConnectionRow| {
                (row.source.clone(), row.destination.clone(), row.port, row.protocol.clone())
            };
            other.last.cmp(&one.last).then_with(|| by_names(one).cmp(&by_names(other)))
        });
        let [since, until] = filter.period;
        let mut warnings = self.blind_spots(&filter, &usage);
        warnings.extend(filter.user.as_ref().and_then(UserFilter::warning));
        self.warn_if_full().await;
        warnings.extend(self.warnings());
        Ok(Connections { since, until, rows, warnings })
    }

    async fn scan_all(
        &self,
        filter: &Arc<ConnectionFilter>,
        mut inbox: Vec<Block>,
        usage: &BTreeMap<u64, Usage>,
    ) -> Result<Sums<Party>, Error> {
        let [since, until] = filter.period;
        // A report is in the day of its end, and has no flow that is more than a day older.
        let is_wanted =
            |day: Timestamp| day.saturating_add(DAY) > since && day <= until.saturating_add(DAY);
        let shards = filter.node().map(|node| shards_of(node, usage));
        let mut objects = self.list(&self.dir(CONNECTIONS)).await?;
        objects.retain(|name, _| {
            let shard = key::dir_of(name).rsplit('/').next().unwrap_or_default();
            Key::of(name).day().is_some_and(is_wanted)
                && shards.as_ref().is_none_or(|wanted| wanted.contains(shard))
        });
        if objects.values().sum::<u64>() > READ_BYTES_MAX {
            return Err(Error::TooLarge("would read too much of the archive"));
        }
        inbox.retain(|block| filter.may_be_in(block));
        let own = Arc::clone(filter);
        let (mut sums, in_inbox) =
            spawn_blocking(move || scan(&own, &inbox, &Seen::new())).await??;
        let in_inbox = &Arc::new(in_inbox);
        let scan_dir = |(dir, objects): (String, _)| async move {
            let mut blocks = self.read_dir(&dir, objects).await?;
            blocks.retain(|block| filter.may_be_in(block));
            let bytes: usize = blocks.iter().map(|block| block.entries.len()).sum();
            let (filter, earlier) = (Arc::clone(filter), Arc::clone(in_inbox));
            Ok::<_, Error>((
                spawn_blocking(move || scan(&filter, &blocks, &earlier)).await??.0,
                bytes,
            ))
        };
        let dirs = by_dir(objects);
        let count = dirs.len();
        let mut scans = stream::iter(dirs).map(scan_dir).buffer_unordered(DIRS_AT_ONCE).enumerate();
        let mut decoded = 0;
        while let Some((done, scanned)) = scans.next().await {
            let (found, bytes) = scanned?;
            found.into_iter().for_each(|(key, sum)| add(&mut sums, key, sum));
            decoded += bytes;
            // The first tenth of the limit predicts the rest, so that the refusal comes early.
            if decoded > DECODED_BYTES_MAX / 10 && decoded / (done + 1) * count > DECODED_BYTES_MAX
            {
                return Err(Error::TooLarge("would sum up too many records"));
            } else if sums.len() > ROWS_MAX {
                return Err(Error::TooLarge("has more than 100,000 rows"));
            }
        }
        Ok(sums)
    }

    /// Describes where and when nobody has looked.
    fn blind_spots(&self, filter: &ConnectionFilter, usage: &BTreeMap<u64, Usage>) -> Vec<String> {
        let [since, until] = filter.period;
        let (mut silent, mut with_gaps, mut per_peer, mut hidden) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let concerned = |node: &Node| filter.concerns(node, usage.get(&node.id.0));
        for node in self.state.nodes().filter(|node| concerned(node) && node.created_at < until) {
            let name = &node.given_name;
            let Some(usage) = usage.get(&node.id.0) else {
                silent.push(name.clone());
                continue;
            };
            let gaps = digest::gaps(usage, [since.max(node.created_at), until]);
            with_gaps.extend(gaps.iter().rev().map(|[from, to]| {
                format!("{name} from {} to {}", format_time(*from), format_time(*to))
            }));
            let periods = usage.coverage.iter().filter(|period| {
                period.until_ms >= since.unix_ms() && period.from_ms <= until.unix_ms()
            });
            let mut views = periods.filter_map(|period| period.view.as_ref());
            per_peer.extend(views.clone().any(|view| view.is_per_peer).then(|| name.clone()));
            let is_asked =
                |port: &u32| filter.connection.port.is_none_or(|asked| u32::from(asked) == *port);
            hidden.extend(
                views.any(|view| view.hidden_ports.iter().any(is_asked)).then(|| name.clone()),
            );
        }
        let is_off = !self.state.settings().is_some_and(|settings| settings.connection_logs);
        let lists = [
            ("no agent has reported for", silent),
            ("reports are missing or incomplete for", with_gaps),
            ("ports and connections are not visible in userspace mode on", per_peer),
            ("connections to Tailscale SSH and Serve are not visible on", hidden),
        ];
        let warnings =
            lists.into_iter().filter(|(_, names)| !names.is_empty()).map(|(text, names)| {
                let more = names.len().saturating_sub(EXAMPLES_MAX);
                let rest = if more > 0 { format!(", and {more} more") } else { String::new() };
                format!("{text} {}{rest}", names[..names.len() - more].join(", "))
            });
        let off = is_off.then(|| {
            "connection logs are off; the setting connection_logs.enabled turns them on".to_owned()
        });
        let unreported = (!is_off && usage.is_empty() && matches!(filter.to, Destination::Any))
            .then(|| "no agent has reported yet".to_owned());
        off.into_iter().chain(unreported).chain(warnings).collect()
    }
}

/// Returns the shards of the nodes that have ever matched.
fn shards_of(filter: &NodeFilter, usage: &BTreeMap<u64, Usage>) -> HashSet<String> {
    let named = usage.iter().filter(|(_, usage)| filter.has_named(usage)).map(|(node, _)| *node);
    named.chain(filter.id).map(key::shard).collect()
}

fn render(key: &RowKey<Party>, sum: Sum) -> ConnectionRow {
    let [connections, bytes_sent, bytes_received] = sum.counts;
    let protocol = u8::try_from(key.protocol).ok().filter(|number| *number != 0);
    ConnectionRow {
        source: render_party(&key.source),
        reporter: render_party(&key.reporter),
        destination: match (key.destination, key.target) {
            (Some(address), _) => address.to_string(),
            (None, Target::Internet) => "internet".to_owned(),
            (None, Target::Node | Target::Subnet | Target::Peer) => key.reporter.node.clone(),
        },
        protocol: Connection { port: None, protocol }.protocol_name().unwrap_or_default(),
        port: u16::try_from(key.port).ok().filter(|port| *port != 0),
        first: Timestamp::from_unix_ms(sum.first_ms),
        last: Timestamp::from_unix_ms(sum.last_ms),
        connections,
        bytes_sent,
        bytes_received,
        per_peer: key.target == Target::Peer,
    }
}
