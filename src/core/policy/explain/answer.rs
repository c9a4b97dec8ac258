//! Conversion of findings to answers in text form.

use hydrascale_types::NodeId;

use super::context::Explainer;
use super::endpoint::Endpoint;
use super::evaluator::{Outcome, V4, V6};
use super::finding::{Finding, Router, Truncated};
use super::question::Connection;
use super::report::{Answer, EndReport, PairReport, RouterReport};
use super::text;

impl Explainer<'_> {
    pub(super) fn answer(&self, finding: &Finding, pairs: &[(&Endpoint, &Endpoint)]) -> Answer {
        let pairs = Truncated::of(pairs.iter().map(|(src, dst)| PairReport {
            src: self.endpoint(src),
            dst: self.endpoint(dst),
        }));
        let report = |(number, outcome): &(usize, Outcome), connection| {
            let rule = self.rules.get(*number)?;
            let users = &self.table.users;
            Some(text::report(rule, *outcome, connection, users))
        };
        let reports = |list: &Truncated<(usize, Outcome)>| {
            let reports = list.shown.iter();
            reports
                .filter_map(|found| report(found, self.question.connection))
                .collect()
        };
        let logins = finding.logins.shown.iter();
        let logins = logins.filter_map(|number| self.logins.get(*number));
        let reverse = finding.reverse.as_ref();
        Answer {
            allowed: finding.allowed,
            more_pairs: pairs.more,
            rules: reports(&finding.allows),
            more_rules: finding.allows.more,
            close: reports(&finding.close),
            more_close: finding.close.more,
            logins: logins.map(text::login_report).collect(),
            more_logins: finding.logins.more,
            visible: finding.visible,
            reverse: reverse.and_then(|found| report(found, Connection::default())),
            routers: finding
                .routers
                .shown
                .iter()
                .map(|r| self.router(r))
                .collect(),
            more_routers: finding.routers.more,
            notes: self.notes(finding, pairs.shown.first()),
            pairs: pairs.shown,
        }
    }

    fn endpoint(&self, endpoint: &Endpoint) -> EndReport {
        let node = endpoint.index.and_then(|index| self.table.node(index));
        let owner = node.and_then(|node| node.owner);
        let owner = owner.and_then(|owner| self.table.users.user(owner));
        let addresses: Vec<String> = endpoint.addresses.iter().map(ToString::to_string).collect();
        let name = node.map(|node| self.name(node.id));
        let name = name.or_else(|| endpoint.service.clone());
        EndReport {
            id: node.map(|node| node.id),
            name: name.unwrap_or_else(|| addresses.join(", ")),
            user: owner.map_or_else(String::new, |user| user.name.clone()),
            tags: node.map_or_else(Vec::new, |node| node.tags.clone()),
            ip_addresses: addresses,
        }
    }

    fn router(&self, router: &Router) -> RouterReport {
        let id = self.table.node(router.index).map(|m| m.id);
        RouterReport {
            id,
            name: id.map_or_else(String::new, |id| self.name(id)),
            route: router.route.to_string(),
            used: router.is_used,
        }
    }

    fn name(&self, id: NodeId) -> String {
        let node = self.context.state.node(id);
        node.map_or_else(|| id.to_string(), |node| node.given_name.clone())
    }

    fn notes(&self, finding: &Finding, pair: Option<&PairReport>) -> Vec<String> {
        let mut notes = Vec::new();
        let mut note = |applies: bool, text: &str| {
            if applies {
                notes.push(text.to_owned());
            }
        };
        let service = pair.and_then(|pair| self.context.engine.plan.service(&pair.dst.name));
        note(
            service.is_some_and(|service| service.hosted.hosts.is_empty()),
            "the service has no approved host; see `services hosts`",
        );
        let is_address = service.is_none() && pair.is_some_and(|pair| pair.dst.id.is_none());
        let is_routed = finding.routers.shown.iter().any(|router| router.is_used);
        let exits = |router: &Router| router.is_used && router.route.prefix_len() == 0;
        let common = finding.common;
        note(
            common == 0,
            "source and destination have no address of the same family, so no connection is \
             possible",
        );
        note(
            finding.allowed && finding.families == V4 && common == V4 | V6,
            "only over IPv4: the rules do not include the IPv6 address of the source or of the \
             destination",
        );
        note(
            finding.allowed && finding.families == V6 && common == V4 | V6,
            "only over IPv6: the rules do not include the IPv4 address of the source or of the \
             destination",
        );
        note(
            is_address && finding.routers.shown.is_empty(),
            "no node has the destination address, and no approved route leads to it; see `nodes \
             list-routes`",
        );
        note(
            is_address && !finding.routers.shown.is_empty() && !is_routed,
            "no rule lets the source use a router with a route to the address",
        );
        note(
            finding.routers.shown.iter().any(exits),
            "only through an exit node, which must be selected on the source",
        );
        note(
            finding.skipped_routers > 0,
            "more routers have a route to the address than were checked",
        );
        note(
            pair.is_some_and(|pair| pair.src.id.is_none()),
            "the source is not a node of the tailnet: its own routes decide whether it reaches the \
             destination",
        );
        note(
            self.question.connection.is_icmp(),
            "clients accept ICMP from every source that may connect to any port of the address",
        );
        notes
    }
}
