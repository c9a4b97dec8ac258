//! Entries of the lists of effects, with their descriptions.

use std::collections::BTreeSet;

use hydrascale_policy::explain::Owners;
use hydrascale_policy::inbound::Services;
use hydrascale_policy::{Opening, Selector, Widening};
use hydrascale_types::NodeId;

use super::access::{Direction, Group, Row};
use super::cohorts::Cohorts;
use super::hosts::{HostDiff, HostEvent, Subject};
use super::nodes::NodeEvent;
use super::parts::Part;
use super::potential::Offer;
use super::reader::Reader;
use super::{AccessChange, Ends, HostChange, Listing, NetmapChange, NodeEffect, Potential};

/// Maximum number of names in each list within an entry.
const NAMES_MAX: usize = 20;
/// Maximum number of names of each list in a description.
const WORDS_MAX: usize = 4;
/// Maximum number of port ranges in a description.
const PORTS_MAX: usize = 10;

impl Reader<'_> {
    pub(super) fn access_change(self, row: &Row, cohorts: &Cohorts) -> AccessChange {
        let side = usize::from(row.direction != Direction::Lost);
        let [from, to] = [&row.from, &row.to].map(|group| self.ends(group, cohorts, side));
        let permits = permits(&row.services);
        let condition = match row.owners {
            Owners::Any => "",
            Owners::Same => " (only between nodes of the same user)",
            Owners::Other => " (except between nodes of the same user)",
        };
        let text = format!(
            "{} -> {}: {}{condition}",
            ends_text(&from),
            ends_text(&to),
            permits_text(&permits)
        );
        AccessChange { from, to, permits, owners: row.owners, text }
    }

    pub(super) fn potential(self, offer: &Offer, cohorts: &Cohorts) -> Potential {
        let (means, subject, action) = means(offer.opening.as_ref());
        let who = names(self.holders(&offer.holders));
        let reach = offer.reach.iter().map(|(services, group)| {
            let to = ends_text(&self.ends(group, cohorts, 1));
            format!("{to}: {}", permits_text(&permits(services)))
        });
        let access = Listing::of(reach, WORDS_MAX);
        let people = match (offer.holders.is_empty(), who.total) {
            (true, _) => "administrators".to_owned(),
            (false, 0) => "users".to_owned(),
            (false, _) => joined(&who, ", "),
        };
        let text = match access.total {
            0 => format!("{people} could {action}"),
            _ => format!("{people} could {action} and reach {}", joined(&access, "; ")),
        };
        Potential { means: means.to_owned(), subject, who, access, text }
    }

    pub(super) fn dormant_login(self, row: &Row, cohorts: &Cohorts) -> Potential {
        let AccessChange { from, to, permits, text, .. } = self.access_change(row, cohorts);
        Potential {
            means: "ssh".to_owned(),
            subject: String::new(),
            who: from.owners,
            access: names(vec![format!("{}: {}", ends_text(&to), permits_text(&permits))]),
            text: format!("{text}, once Tailscale SSH is on and port 22 is open"),
        }
    }

    pub(super) fn host_change(self, diff: &HostDiff) -> HostChange {
        let [before, after] = diff.hosts.each_ref().map(|ids| self.node_names(ids.iter()));
        let [old, new] = [&before, &after].map(|hosts| joined(hosts, ", "));
        let subject = diff.subject.to_string();
        let role = match diff.subject {
            Subject::Route(prefix) if prefix.prefix_len() == 0 => "exit node",
            Subject::Route(_) => "router",
            Subject::Service(_) | Subject::Name(_) | Subject::NameServer(_) => "host",
        };
        let (change, what) = match diff.event {
            HostEvent::LastHost => ("last_host", format!("loses its last {role} ({old})")),
            HostEvent::LastOnlineHost => {
                ("last_online_host", format!("loses its last online {role} (offline: {new})"))
            }
            HostEvent::Expiring => {
                ("expiring", format!("loses its last {role} ({old}) when its key expires"))
            }
            HostEvent::Takeover(route) => {
                ("takeover", format!("is taken over by {new} from {old} (route {route})"))
            }
            HostEvent::FirstHost => ("first_host", format!("gets its first {role} ({new})")),
            HostEvent::Primary(id) => {
                ("other_hosts", format!("gets a new primary router ({})", self.node_name(id)))
            }
            HostEvent::OtherHosts => {
                ("other_hosts", format!("is now served by {new} (previously {old})"))
            }
        };
        let text = format!("{subject} {what}");
        HostChange { change: change.to_owned(), subject, before, after, text }
    }

    pub(super) fn node_effect(self, event: NodeEvent, id: NodeId) -> NodeEffect {
        let [old, new] = [0, 1].map(|side| joined(&names(self.owners(&[id], side)), ", "));
        let new_name = self.node(id, 1).map_or("", |node| node.given_name.as_str());
        let (change, what, value) = match event {
            NodeEvent::OwnerLost => ("owner_lost", "loses its owner and belongs to ", new.as_str()),
            NodeEvent::Published => ("published", "is published on the internet by Funnel", ""),
            NodeEvent::Removed => ("removed", "is removed", ""),
            NodeEvent::Disabled => ("disabled", "can no longer connect", ""),
            NodeEvent::Restored => ("restored", "is restored", ""),
            NodeEvent::Added => ("added", "is added", ""),
            NodeEvent::Enabled => ("enabled", "is allowed to connect", ""),
            NodeEvent::OwnerChanged => ("owner_changed", "changes to ", new.as_str()),
            NodeEvent::Renamed => ("renamed", "changes its DNS name to ", new_name),
            NodeEvent::Unpublished => ("unpublished", "is no longer published by Funnel", ""),
        };
        let node = self.node_name(id);
        let text = format!("{node} ({old}) {what}{value}");
        NodeEffect { change: change.to_owned(), node, text }
    }

    pub(super) fn netmap_change(
        self,
        topic: &str,
        parts: &[&(&Part, Vec<NodeId>)],
    ) -> NetmapChange {
        let ids = BTreeSet::from_iter(parts.iter().flat_map(|(_, ids)| ids));
        let nodes = self.node_names(ids.into_iter());
        let text = match nodes.total {
            0 => topic.to_owned(),
            _ => format!("{topic} of {}", joined(&nodes, ", ")),
        };
        NetmapChange {
            parts: names(parts.iter().map(|(part, _)| part.to_string()).collect()),
            nodes,
            text,
        }
    }

    fn ends(self, group: &Group, cohorts: &Cohorts, side: usize) -> Ends {
        let mut nodes = cohorts.nodes(&group.cohorts);
        // A cohort can contain stand-ins.
        nodes.retain(|id| self.node(*id, side).is_some());
        Ends {
            owners: names(self.owners(&nodes, side)),
            nodes: self.node_names(nodes.iter()),
            networks: Listing::of(group.networks.iter().cloned(), NAMES_MAX),
        }
    }

    fn node_names<'n>(self, ids: impl ExactSizeIterator<Item = &'n NodeId>) -> Listing<String> {
        Listing::of(ids.map(|id| self.node_name(*id)), NAMES_MAX)
    }
}

pub(super) fn wider_rule(widening: &Widening) -> Potential {
    let name = |selector: &Selector| selector.to_string().chars().take(120).collect::<String>();
    let who = Listing::of(widening.from.iter().map(name), NAMES_MAX);
    let access = format!("{}: {}", name(&widening.to), permits_text(&permits(&widening.services)));
    let rule = format!("{} -> {access}", joined(&who, ", "));
    let text = match widening.lifted {
        Some(condition) => format!("{rule} no longer needs the same {condition}"),
        None => format!("future devices that match {rule}"),
    };
    Potential { who, access: names(vec![access]), ..rule_entry(text) }
}

pub(super) fn rule_entry(text: String) -> Potential {
    Potential { means: "rule".to_owned(), text, ..Potential::default() }
}

/// Returns the name and the subject of an opening, and what its holders do to use it.
fn means(opening: Option<&Opening>) -> (&'static str, String, String) {
    match opening {
        None => ("first_node", String::new(), "sign in on a device".to_owned()),
        Some(Opening::Request(group)) => ("request", group.clone(), format!("request {group}")),
        Some(Opening::Approval(group)) => {
            ("approval", group.clone(), format!("approve requests for {group}"))
        }
        Some(Opening::Route(prefix)) if prefix.prefix_len() == 0 => {
            ("route", prefix.to_string(), "run an exit node without approval".to_owned())
        }
        Some(Opening::Route(prefix)) => {
            ("route", prefix.to_string(), format!("route any part of {prefix} without approval"))
        }
        Some(Opening::Service(name)) => {
            ("service", name.clone(), format!("host {name} without approval"))
        }
        Some(Opening::AllTags) => (
            "tag",
            "*".to_owned(),
            "assign any tag to a device and gain that tag's access".to_owned(),
        ),
        Some(Opening::Tag(tag)) => ("tag", tag.clone(), format!("assign {tag}")),
    }
}

fn names(all: Vec<String>) -> Listing<String> {
    Listing::of(all.into_iter(), NAMES_MAX)
}

fn permits(services: &Services) -> Listing<String> {
    names(services.texts())
}

fn permits_text(permits: &Listing<String>) -> String {
    let words =
        permits.items.iter().map(|item| if item == "*" { "all ports" } else { item.as_str() });
    first_words(
        &Listing { items: words.map(str::to_owned).collect(), total: permits.total },
        PORTS_MAX,
        ", ",
    )
}

fn ends_text(ends: &Ends) -> String {
    let [owners, nodes, networks] =
        [&ends.owners, &ends.nodes, &ends.networks].map(|list| joined(list, ", "));
    let hosts = match ends.nodes.total {
        _ if owners.is_empty() => nodes,
        ..=WORDS_MAX => format!("{owners} ({nodes})"),
        count => format!("{owners} ({count} nodes)"),
    };
    Vec::from_iter([hosts, networks].into_iter().filter(|text| !text.is_empty())).join(", ")
}

fn joined(list: &Listing<String>, separator: &str) -> String {
    first_words(list, WORDS_MAX, separator)
}

fn first_words(list: &Listing<String>, max: usize, separator: &str) -> String {
    let first = Vec::from_iter(list.items.iter().take(max).map(String::as_str)).join(separator);
    match list.total.saturating_sub(max) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
