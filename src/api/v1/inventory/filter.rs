//! Queries for nodes. All words must match, a comma separates alternatives, and `-` negates a word.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use hydrascale_api_types::nodes::updates::missing_release;
use hydrascale_netmap::dns::node_name;
use hydrascale_state::{Node, State, User};
use hydrascale_types::{NodeId, Timestamp, UserId};
use ipnet::IpNet;

use crate::v1::nodes::{has_routes, has_unapproved_route};

/// Maximum number of values in a query, each of which is compared with every node. IDs do not count.
const VALUES_MAX: usize = 64;
/// Time before the expiry of a key from which it counts as expiring.
const EXPIRY_WARNING: Duration = Duration::from_hours(14 * 24);

/// Node as a caller sees it.
#[derive(Clone, Copy)]
pub(super) struct Subject<'a> {
    pub(super) node: &'a Node,
    pub(super) state: &'a State,
    pub(super) base_domain: &'a str,
    pub(super) now: Timestamp,
    /// False for a caller who cannot read the node's device in API v2.
    pub(super) has_details: bool,
}

/// Value of `is:`.
pub(super) struct Property {
    pub(super) name: &'static str,
    pub(super) is_detail: bool,
    pub(super) holds: fn(&Subject<'_>) -> bool,
}

const fn property(name: &'static str, holds: fn(&Subject<'_>) -> bool) -> Property {
    Property { name, is_detail: false, holds }
}

const fn detail(name: &'static str, holds: fn(&Subject<'_>) -> bool) -> Property {
    Property { name, is_detail: true, holds }
}

pub(super) const PROPERTIES: &[Property] = &[
    property("connected", |subject| subject.is_connected()),
    property("disconnected", |subject| !subject.is_connected()),
    property("blocked", |subject| subject.is_blocked()),
    property("expiring", |Subject { node, now, .. }| {
        !node.is_expired(*now) && node.is_expired(now.saturating_add(EXPIRY_WARNING))
    }),
    detail("locked-out", |subject| subject.is_locked_out()),
    property("outdated", |subject| subject.is_outdated()),
    property("suspended", |subject| subject.is_suspended()),
    property("expired", |Subject { node, now, .. }| node.is_expired(*now)),
    property("needs-approval", |Subject { node, .. }| node.awaits_approval),
    property("tagged", |Subject { node, .. }| node.is_tagged()),
    detail("ephemeral", |Subject { node, .. }| node.ephemeral),
    detail("ssh", |Subject { node, .. }| !node.hostinfo.ssh_host_keys.is_empty()),
    property("expiry-disabled", |Subject { node, .. }| node.expires_at.is_none()),
    property("routes", |Subject { node, .. }| has_routes(node)),
    property("subnet", |Subject { node, .. }| {
        node.hostinfo.routable_ips.iter().any(|route| route.prefix_len() > 0)
    }),
    property("exit-node", |Subject { node, .. }| {
        node.hostinfo.routable_ips.iter().any(|route| route.prefix_len() == 0)
    }),
    property("unapproved-routes", |Subject { node, .. }| has_unapproved_route(node)),
];

impl<'a> Subject<'a> {
    /// Returns the user of a node without tags.
    pub(super) fn owner(&self) -> Option<&'a User> {
        let id = self.node.user_id.filter(|_| !self.node.is_tagged())?;
        self.state.user(id).map(AsRef::as_ref)
    }

    pub(super) fn is_connected(&self) -> bool {
        self.state.is_connected(self.node) && !self.is_blocked()
    }

    pub(super) fn is_outdated(&self) -> bool {
        missing_release(self.state, self.node).is_some()
    }

    /// Returns the operating system; an empty string without details.
    pub(super) fn system(&self) -> &'a str {
        if self.has_details { &self.node.hostinfo.os } else { "" }
    }

    /// Returns the client's version without the hashes of its build; an empty string without details.
    pub(super) fn version(&self) -> &'a str {
        let version = self.node.hostinfo.ipn_version.split('-').next();
        version.filter(|_| self.has_details).unwrap_or_default()
    }

    /// Returns true if other nodes refuse this one, whatever the policy says.
    fn is_blocked(&self) -> bool {
        self.node.awaits_approval
            || self.node.is_expired(self.now)
            || self.is_suspended()
            || self.is_locked_out()
    }

    fn is_suspended(&self) -> bool {
        self.owner().is_some_and(User::is_suspended)
    }

    fn is_locked_out(&self) -> bool {
        self.has_details && self.state.lock().locks_out(self.node)
    }

    /// Returns true if the node has this tag, or its user has this name as in a policy.
    fn is_managed_by(&self, name: &str) -> bool {
        let is_named = |own: &str| !own.is_empty() && own.to_lowercase() == name;
        match self.owner() {
            Some(user) => {
                is_named(&user.name)
                    || is_named(&format!("{}@", user.name))
                    || is_named(&user.email)
            }
            None => self.node.tags.iter().any(|tag| is_named(tag)),
        }
    }

    /// Returns what a word without a key is searched in, in lower case.
    fn text(&self) -> String {
        let node = self.node;
        let of_user =
            self.owner().into_iter().flat_map(|user| [&user.name, &user.display_name, &user.email]);
        let names = [&node.given_name, &node.hostname].into_iter().chain(of_user).chain(&node.tags);
        let details = [&node.hostinfo.os, &node.hostinfo.ipn_version]
            .into_iter()
            .filter(|_| self.has_details);
        let mut text = String::new();
        let mut add = |part: &dyn std::fmt::Display| {
            // A string accepts every write.
            let _ = write!(text, "{part} ");
        };
        names.chain(details).chain(node.reported_serial_numbers()).for_each(|name| add(name));
        node.ipv4.inspect(|address| add(address));
        node.ipv6.inspect(|address| add(address));
        node.hostinfo.routable_ips.iter().for_each(|route| add(route));
        text.to_lowercase()
    }

    /// All DNS names end in the same domain, so only the start of one counts.
    fn has_dns_name(&self, start: &str) -> bool {
        start.contains('.') && node_name(self.node, self.base_domain).starts_with(start)
    }
}

/// Parsed query.
pub(super) struct Filter {
    words: Vec<Word>,
}

struct Word {
    is_negated: bool,
    alternatives: Vec<Test>,
}

enum Test {
    Text(String),
    Ids(BTreeSet<NodeId>),
    UserId(UserId),
    AuthKey(u64),
    ManagedBy(String),
    Property(&'static Property),
    Route(IpNet),
    System(String),
    /// The version with a final dot.
    Version(String),
    SeenBefore(Timestamp),
    SeenSince(Timestamp),
}

/// Error of an invalid query.
#[derive(Debug, thiserror::Error)]
pub(super) enum QueryError {
    #[error("unknown state \"{0:.64}\": use one of {all}", all = property_names())]
    UnknownProperty(String),
    #[error("invalid {key} \"{value:.64}\": use {expected}")]
    Invalid { key: &'static str, value: String, expected: &'static str },
    #[error("a key that is limited to users or tags cannot search by {0}; remove that word")]
    Detail(&'static str),
    #[error("the query has more than {VALUES_MAX} values; use fewer")]
    TooLong,
}

fn property_names() -> String {
    Vec::from_iter(PROPERTIES.iter().map(|property| property.name)).join(", ")
}

impl Filter {
    pub(super) fn parse(query: &str, has_details: bool) -> Result<Self, QueryError> {
        let words = query
            .to_lowercase()
            .split_whitespace()
            .map(Word::parse)
            .collect::<Result<Vec<_>, _>>()?;
        let tests = Vec::from_iter(words.iter().flat_map(|word| &word.alternatives));
        if words.len().max(tests.len()) > VALUES_MAX {
            return Err(QueryError::TooLong);
        }
        match tests.into_iter().find_map(Test::detail).filter(|_| !has_details) {
            Some(detail) => Err(QueryError::Detail(detail)),
            None => Ok(Self { words }),
        }
    }

    /// Returns the only nodes that can match, if the query names their IDs or their user.
    pub(super) fn candidates<'a>(&self, state: &'a State) -> Option<Vec<&'a Node>> {
        let test = self.narrowing()?;
        if let Test::UserId(id) = test {
            return Some(state.nodes_by_user(*id).map(AsRef::as_ref).collect());
        }
        let Test::Ids(ids) = test else { return None };
        Some(ids.iter().filter_map(|id| state.node(*id)).map(AsRef::as_ref).collect())
    }

    pub(super) fn has_candidates(&self) -> bool {
        self.narrowing().is_some()
    }

    fn narrowing(&self) -> Option<&Test> {
        self.words.iter().find_map(|word| match word.alternatives.as_slice() {
            [only @ (Test::Ids(_) | Test::UserId(_))] if !word.is_negated => Some(only),
            _ => None,
        })
    }

    pub(super) fn matches(&self, subject: &Subject<'_>) -> bool {
        let mut text = None;
        self.words.iter().all(|word| {
            word.alternatives.iter().any(|test| test.matches(subject, &mut text)) != word.is_negated
        })
    }
}

impl Word {
    fn parse(word: &str) -> Result<Self, QueryError> {
        let negated = word.strip_prefix('-').filter(|rest| !rest.is_empty());
        let word = negated.unwrap_or(word);
        let (key, list) = word.split_once(':').unwrap_or_default();
        // As in `tag:web,tag:db`.
        let repeated = format!("{key}:");
        let values = list.split(',').map(|value| value.strip_prefix(&repeated).unwrap_or(value));
        let alternatives = match key {
            "id" => {
                let ids = values.map(|id| parse("id", id, "a number").map(NodeId));
                vec![Test::Ids(ids.collect::<Result<_, _>>()?)]
            }
            _ => match values
                .map(|value| Test::parse(key, value))
                .collect::<Result<Option<_>, _>>()?
            {
                Some(tests) => tests,
                // An IPv6 address also has colons.
                None => {
                    let texts = word.split(',').filter(|text| !text.is_empty());
                    texts.map(|text| Test::Text(text.to_owned())).collect()
                }
            },
        };
        Ok(Self { is_negated: negated.is_some(), alternatives })
    }
}

fn parse<T: std::str::FromStr>(
    key: &'static str,
    value: &str,
    expected: &'static str,
) -> Result<T, QueryError> {
    value.parse().map_err(|_| QueryError::Invalid { key, value: value.to_owned(), expected })
}

impl Test {
    /// Returns `None` for an unknown key.
    fn parse(key: &str, value: &str) -> Result<Option<Self>, QueryError> {
        Ok(Some(match (key, value) {
            ("disabled", "any") => Self::property("blocked")?,
            ("is" | "has" | "property" | "disabled", _)
            | ("lastseen", "connected" | "disconnected") => Self::property(value)?,
            ("lastseen", _) => Self::last_seen(value).ok_or_else(|| QueryError::Invalid {
                key: "lastseen",
                value: value.to_owned(),
                expected: "connected, disconnected, <2026-01-31 or >2026-01-31",
            })?,
            ("managedby" | "user", _) => Self::ManagedBy(value.to_owned()),
            ("userid", _) => Self::UserId(UserId(parse("userid", value, "a number")?)),
            ("keyid", _) => Self::AuthKey(parse("keyid", value, "a number")?),
            ("tag", _) => Self::ManagedBy(format!("tag:{value}")),
            ("route", _) => {
                Self::Route(parse::<IpNet>("route", value, "a prefix such as 10.0.0.0/24")?.trunc())
            }
            ("os", _) => Self::System(value.to_owned()),
            ("version", _) => Self::Version(format!("{}.", value.trim_end_matches('.'))),
            _ => return Ok(None),
        }))
    }

    fn property(name: &str) -> Result<Self, QueryError> {
        let found = PROPERTIES.iter().find(|property| property.name == name);
        found.map(Self::Property).ok_or_else(|| QueryError::UnknownProperty(name.to_owned()))
    }

    /// Takes a time, or a day that begins at midnight in UTC.
    fn last_seen(value: &str) -> Option<Self> {
        let (relation, day) = value.split_at_checked(1)?;
        let start =
            day.to_uppercase().parse().or_else(|_| format!("{day}T00:00:00Z").parse()).ok()?;
        match relation {
            "<" => Some(Self::SeenBefore(start)),
            ">" => Some(Self::SeenSince(start)),
            _ => None,
        }
    }

    /// Returns the name of the detail that the test reads.
    const fn detail(&self) -> Option<&'static str> {
        match self {
            Self::Property(property) if property.is_detail => Some(property.name),
            Self::System(_) => Some("os"),
            Self::Version(_) => Some("version"),
            Self::Text(_)
            | Self::Ids(_)
            | Self::UserId(_)
            | Self::AuthKey(_)
            | Self::ManagedBy(_)
            | Self::Property(_)
            | Self::Route(_)
            | Self::SeenBefore(_)
            | Self::SeenSince(_) => None,
        }
    }

    /// `text` caches [`Subject::text`].
    fn matches(&self, subject: &Subject<'_>, text: &mut Option<String>) -> bool {
        let node = subject.node;
        let seen_at = || subject.state.disconnected_since(node).unwrap_or(subject.now);
        match self {
            Self::Text(part) => {
                text.get_or_insert_with(|| subject.text()).contains(part)
                    || subject.has_dns_name(part)
            }
            Self::Ids(ids) => ids.contains(&node.id),
            Self::UserId(id) => node.user_id == Some(*id) && !node.is_tagged(),
            Self::AuthKey(id) => node.pre_auth_key_id == Some(*id),
            Self::ManagedBy(name) => subject.is_managed_by(name),
            Self::Property(property) => (property.holds)(subject),
            Self::Route(route) => node.hostinfo.advertises(route),
            Self::System(name) => subject.system().eq_ignore_ascii_case(name),
            Self::Version(start) => format!("{}.", subject.version()).starts_with(start),
            Self::SeenBefore(time) => seen_at() < *time,
            Self::SeenSince(time) => seen_at() >= *time,
        }
    }
}
