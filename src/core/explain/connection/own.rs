//! Explanations for the owner of a node. They cite no rule, and a destination that is not in the
//! node's netmap gets the answer for one that does not exist, unless a request would open it.

use std::net::IpAddr;

use hydrascale_netmap::{NetmapConfig, NetmapInput, NodeContext};
use hydrascale_policy::explain::{Question, Rulebook};
use hydrascale_state::Node;
use hydrascale_types::Timestamp;

use super::names;
use super::remedy::Remedy;
use super::report::Step;
use super::request::opening_group;
use super::steps::steps;
use super::way::{Carrier, Way};

/// Answer for the owner of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnAnswer {
    /// True if the connection gets through.
    pub allowed: bool,
    /// The result and what to do, in full sentences.
    pub text: String,
    /// A group for which the owner can ask, and with which the policy would allow the connection.
    pub group: Option<String>,
}

/// How far a connection gets.
enum Reach {
    /// No rule allows the connection.
    Closed,
    /// Tailscale SSH accepts no login.
    NoLogin,
    /// The policy allows the connection, but it fails for this reason.
    Blocked(String),
    Open {
        needs_routes: bool,
        is_udp_only: bool,
    },
}

/// Answers a question for the owner of `source`.
pub fn explain_own(
    input: &NetmapInput,
    config: &NetmapConfig,
    source: &Node,
    question: &Question,
    now: Timestamp,
) -> OwnAnswer {
    let context = NodeContext { config, input, now: input.state.effective_now(now) };
    let name = &source.given_name;
    let port = question.connection.port.map(|port| format!(" on port {port}"));
    let target = format!("{:.256}{}", question.dst, port.unwrap_or_default());
    let blocked = |reason: &str| OwnAnswer {
        allowed: false,
        text: format!("{name} cannot connect to {target}. {reason}"),
        group: None,
    };
    if let Some(reason) = source_problem(context, source) {
        return blocked(reason);
    }
    let reason = match reach(context, source, question) {
        Some(Reach::Open { needs_routes, is_udp_only }) => {
            let protocol = if is_udp_only { " only over UDP" } else { "" };
            let condition = if needs_routes { ", if it is set to use subnet routes" } else { "" };
            let text = format!("{name} can connect to {target}{protocol}{condition}.");
            return OwnAnswer { allowed: true, text, group: None };
        }
        Some(Reach::Blocked(reason)) => return blocked(&reason),
        None => "It does not exist, or you have no access to it.",
        Some(Reach::Closed) => "You do not have access.",
        Some(Reach::NoLogin) => "You are not allowed to log in to it with SSH.",
    };
    let is_open = |copy: NodeContext<'_>| {
        matches!(reach(copy, source, question), Some(Reach::Open { .. } | Reach::Blocked(_)))
    };
    match opening_group(context, source, is_open) {
        None => blocked(&format!("{reason} {}", advice(input, source))),
        group => OwnAnswer { group, ..blocked("You do not have access, but you can request it.") },
    }
}

/// Returns what keeps a node from all connections.
fn source_problem(context: NodeContext<'_>, source: &Node) -> Option<&'static str> {
    if source.is_expired(context.now) {
        Some("Your device's login has expired. Log in again on the device.")
    } else if !source.is_authorized() {
        Some("Your device is not approved. Ask an administrator.")
    } else if context.input.state.lock().locks_out(source) {
        Some("Your device is not signed for Tailnet Lock. Ask an administrator to sign it.")
    } else {
        None
    }
}

/// Returns advice that does not depend on the destination, and so cannot reveal it.
fn advice(input: &NetmapInput, source: &Node) -> &'static str {
    let failed =
        source.user_id.and_then(|user| input.engine.failed_postures(user).remove(&source.id));
    match failed.is_some_and(|postures| !postures.shown.is_empty()) {
        true => "Your device also fails a security requirement: see My nodes in the console.",
        false => "Ask an administrator if you need it.",
    }
}

/// Returns `None` if the destination does not exist, or the source may not know it.
fn reach(context: NodeContext<'_>, source: &Node, question: &Question) -> Option<Reach> {
    let mut rulebook = Rulebook::new(&context.input.engine, &context.input.state);
    let src = rulebook.resolve(&format!("id:{}", source.id)).ok()?.pop()?;
    let dst = rulebook.resolve(&destination(context, &question.dst)?).ok()?.pop()?;
    let finding = rulebook.find(&src, &dst, question.connection);
    let Some(way) = Way::of(context, &src, &dst, question.connection, &finding) else {
        return (src.node == dst.node)
            .then_some(Reach::Open { needs_routes: false, is_udp_only: false });
    };
    Some(if !way.reached.is_empty() {
        let needs_routes =
            matches!(way.receiver, Carrier::Router(_, Some(offer)) if !offer.is_exit());
        Reach::Open { needs_routes, is_udp_only: way.is_udp_only }
    } else if !is_in_netmap(&way, source) {
        return None;
    } else if finding.allowing.is_empty() {
        Reach::Closed
    } else if way.is_login_refused {
        Reach::NoLogin
    } else {
        let obstacle =
            steps(&way, &finding, true).into_iter().find(|step| step.problem.is_some())?;
        Reach::Blocked(obstacle_text(&obstacle, way.receiver, source))
    })
}

/// Resolves the names that a client knows. Those of the policy would reveal its contents.
fn destination(context: NodeContext<'_>, name: &str) -> Option<String> {
    if name.parse::<IpAddr>().is_ok() || name.starts_with("svc:") {
        return Some(name.to_owned());
    }
    let node = context.input.state.node_by_given_name(name);
    node.map(|node| format!("id:{}", node.id)).or_else(|| names::search(context, name).pop_first())
}

fn is_in_netmap(way: &Way<'_>, source: &Node) -> bool {
    let engine = &way.context.input.engine;
    match way.receiver {
        Carrier::Own(node) => engine.sees(source.id, node.id),
        Carrier::Router(_, offer) => offer.is_some_and(|offer| way.gets_route(&offer)),
        Carrier::Host(service, _) => engine.may_use_service(source.id, &service.name),
    }
}

/// Words an obstacle without the name of any other node.
fn obstacle_text(step: &Step, receiver: Carrier<'_>, source: &Node) -> String {
    let subject = match receiver {
        _ if step.nodes.contains(&source.id.to_string()) => "your device",
        Carrier::Own(_) => "the destination",
        Carrier::Router(..) => "the router for that network",
        Carrier::Host(..) => "the host of that service",
    };
    let problem = match step.problem.as_ref().map(|problem| &problem.remedy) {
        Some(Remedy::SelectExitNode) => return "Select an exit node on your device.".to_owned(),
        Some(Remedy::ConnectNode) => "is offline.",
        Some(Remedy::LowerShields) => "does not accept incoming connections.",
        Some(Remedy::EnableForwarding) => {
            "reports a problem. Try anyway, and ask an administrator if it fails."
        }
        Some(Remedy::RenewKey) => "must log in again.",
        Some(_) | None => "is not set up for this connection. Ask an administrator.",
    };
    format!("You have access, but {subject} {problem}")
}
