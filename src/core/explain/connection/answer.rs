//! The answer for a pair, and answers that pairs share.

use std::cmp::Reverse;
use std::net::IpAddr;

use hydrascale_netmap::NetmapInput;
use hydrascale_policy::explain::{Endpoint, Finding, Truncated};
use hydrascale_state::{Availability, State};

use super::delivery::reported_exit_node;
use super::report::{Answer, EndReport, PairReport, RouterReport, Verdict};
use super::steps::steps;
use super::way::{Carrier, Offer, Way};

/// Systems whose clients use subnet routes by default (`ipn.Prefs.DefaultRouteAll`).
const ACCEPT_ROUTES: [&str; 4] = ["android", "iOS", "macOS", "windows"];

impl Answer {
    /// Returns the answer for one pair; `is_only` is true if the question has no other.
    pub(super) fn of(way: &Way<'_>, finding: Finding<'_>, is_only: bool) -> Self {
        let input = way.context.input;
        let allowed = !way.reached.is_empty();
        let steps = steps(way, &finding, is_only);
        let routers = Truncated::of(way.offers.iter().enumerate(), |(number, offer)| {
            RouterReport::of(offer, number == 0 && way.gets_route(offer), input)
        });
        let notes = notes(way, !finding.logins.shown.is_empty(), is_only);
        let nodes = way.src.node.zip(way.dst.node);
        Self {
            allowed,
            verdict: match (allowed, finding.allowing.is_empty()) {
                (true, _) => Verdict::Allowed,
                (false, true) => Verdict::Denied,
                (false, false) => Verdict::Blocked,
            },
            pairs: vec![PairReport {
                src: EndReport::of(way.src, &input.state),
                dst: EndReport::of(way.dst, &input.state),
            }],
            more_pairs: 0,
            obstacle: steps.iter().position(|step| step.problem.is_some()),
            steps,
            rules: finding.rules.shown,
            more_rules: finding.rules.more,
            close: finding.close.shown,
            more_close: finding.close.more,
            logins: finding.logins.shown,
            more_logins: finding.logins.more,
            visible: nodes.map(|(src, dst)| input.engine.sees(src, dst)),
            reverse: finding.reverse,
            routers: routers.shown,
            more_routers: routers.more,
            notes,
        }
    }

    /// Joins answers that differ only in their nodes. Those with the most pairs come first.
    pub(super) fn grouped(each: Vec<Self>) -> Vec<Self> {
        let mut groups: Vec<(Self, Self)> = Vec::new();
        for answer in each {
            let key = answer.without_nodes();
            match groups.iter_mut().find(|(known, _)| *known == key) {
                Some((_, group)) => group.join(answer),
                None => groups.push((key, answer)),
            }
        }
        let mut answers = Vec::from_iter(groups.into_iter().map(|(_, group)| group));
        answers.sort_by_key(|answer| Reverse(answer.pairs.len()));
        for answer in &mut answers {
            let pairs = Truncated::of(std::mem::take(&mut answer.pairs), |pair| pair);
            (answer.pairs, answer.more_pairs) = (pairs.shown, pairs.more);
        }
        answers
    }

    fn without_nodes(&self) -> Self {
        let mut key = self.clone();
        key.pairs.clear();
        key.steps.iter_mut().for_each(|step| step.nodes.clear());
        key
    }

    fn join(&mut self, other: Self) {
        self.pairs.extend(other.pairs);
        for (step, mut other) in self.steps.iter_mut().zip(other.steps) {
            other.nodes.retain(|id| !step.nodes.contains(id));
            step.nodes.append(&mut other.nodes);
        }
    }
}

impl EndReport {
    fn of(end: &Endpoint, state: &State) -> Self {
        let node = end.node.and_then(|id| state.node(id));
        let user = node.and_then(|node| state.user(node.user_id?));
        let addresses = Vec::from_iter(end.addresses.iter().map(ToString::to_string));
        let name = node.map(|node| &node.given_name).or(end.service.as_ref());
        Self {
            id: node.map(|node| node.id.to_string()),
            name: name.map_or_else(|| addresses.join(", "), String::clone),
            user: user.map_or_else(String::new, |user| user.name.clone()),
            tags: node.map_or_else(Vec::new, |node| node.tags.clone()),
            ip_addresses: addresses,
        }
    }
}

impl RouterReport {
    fn of(offer: &Offer<'_>, is_routed: bool, input: &NetmapInput) -> Self {
        let state = &input.state;
        let id = offer.node.id;
        let is_regional = input.regional().has_router(id)
            && state
                .carried_by(offer.route)
                .iter()
                .any(|prefix| input.primary(id).contains(prefix));
        let is_standby = !offer.is_exit() && state.primary_router(offer.route) != Some(id);
        let status = match state.availability(id) {
            _ if !offer.is_advertised => "not advertised",
            _ if !offer.is_approved => "waits for approval",
            _ if !offer.node.is_authorized() => "no access",
            _ if state.lock().locks_out(offer.node) => "not signed",
            Availability::Expired => "expired",
            Availability::ShieldsUp => "shields up",
            Availability::Offline => "offline",
            Availability::Failing => "does not answer probes",
            Availability::Healthy if state.webhooks().is_ip_forwarding_off(id) => {
                "IP forwarding off"
            }
            Availability::Healthy if !is_routed && state.router_rank(id).health().1.is_some() => {
                "failed recently"
            }
            Availability::Healthy if is_regional && !is_routed => "primary in its region",
            Availability::Healthy if is_standby && !is_routed => "not primary",
            Availability::Healthy => "ready",
        };
        Self {
            id: id.to_string(),
            name: offer.node.given_name.clone(),
            route: offer.route.to_string(),
            used: is_routed,
            status: status.to_owned(),
        }
    }
}

/// Returns facts that do not decide the verdict, such as settings that the server cannot see.
fn notes(way: &Way<'_>, has_logins: bool, is_only: bool) -> Vec<String> {
    let state = &way.context.input.state;
    let sender = way.sender.node();
    let receiver = way.receiver.node();
    let route = match way.receiver {
        Carrier::Router(_, offer) => offer,
        Carrier::Own(_) | Carrier::Host(..) => None,
    };
    let is_dual = way.src.addresses.len() > 1 && way.dst.addresses.len() > 1;
    let only = |is_family: fn(&IpAddr) -> bool| {
        is_dual && matches!(way.reached.as_slice(), [one] if is_family(one))
    };
    let all_notes = [
        (only(IpAddr::is_ipv4), "only over IPv4"),
        (only(IpAddr::is_ipv6), "only over IPv6"),
        (way.is_udp_only, "only over UDP; TCP is denied"),
        (
            route.is_some_and(|route| !route.is_exit())
                && sender
                    .is_some_and(|sender| !ACCEPT_ROUTES.contains(&sender.hostinfo.os.as_str())),
            "the source uses subnet routes only after `tailscale set --accept-routes`; clients do \
             not report that setting",
        ),
        (
            route.is_some_and(|route| route.is_exit())
                && sender.is_some_and(|sender| reported_exit_node(sender).is_none()),
            "the source must select the exit node; its client is too old to report that",
        ),
        (
            has_logins && receiver.is_some_and(|node| !way.context.input.runs_ssh(node.id)),
            "the SSH rules have no effect until `tailscale set --ssh` is run on the destination",
        ),
        (
            receiver
                .is_some_and(|receiver| state.availability(receiver.id) == Availability::Failing),
            "the receiving node did not answer its last probe",
        ),
        (
            way.src.node.is_none(),
            "the source is not a node of the tailnet: its own routes must lead to its router",
        ),
        (
            way.src.node.is_none()
                && sender.is_some_and(|sender| way.context.input.regional().has_router(sender.id)),
            "regional routing is on: the destination drops packets from the other routers of the source",
        ),
        (
            way.connection.is_icmp(),
            "clients accept ICMP from every source that may connect to any port of the address",
        ),
    ];
    let notes = all_notes.into_iter().filter(|(applies, _)| *applies);
    let offline =
        sender.into_iter().chain(receiver).filter(|node| is_only && !state.is_online(node.id));
    let seen = offline.map(|node| match node.last_seen {
        Some(at) => format!("{} was last online at {at}", node.given_name),
        None => format!("{} has never been online", node.given_name),
    });
    notes.map(|(_, text)| text.to_owned()).chain(seen).collect()
}
