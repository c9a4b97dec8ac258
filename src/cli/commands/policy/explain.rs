//! The `policy explain` command.

use std::fmt::{Debug, Write as _};

use clap::Args;
use hydrascale_api_types::member::EXPLAIN_OWN;
use hydrascale_api_types::policy::{EXPLAIN_POLICY, ExplainResponse};
use hydrascale_api_types::session::GET_SESSION;
use hydrascale_explain::connection::{Answer, EndReport, Explanation, Stage, Verdict};
use hydrascale_policy::explain::RuleReport;

use crate::context::Context;
use crate::plural::counted;
use crate::table::or_empty;

/// Arguments of `policy explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Source: a person (name, email address or display name), group, tag, autogroup, node (name or ID), DNS name or IP address
    src: String,
    /// Destination: a URL, the same forms, a service, or a host of the policy; put an IPv6 address with a port
    /// in brackets
    #[arg(value_name = "DST[:PORT]")]
    dst: String,
    /// Protocol: tcp, udp, icmp, or another name or number [default: TCP or UDP]
    #[arg(long)]
    proto: Option<String>,
    /// Also show every step, the nearly matching rules, and all routers
    #[arg(short, long)]
    verbose: bool,
}

pub(super) async fn run(args: ExplainArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let session = context.api()?.call(GET_SESSION.call([])).await?;
    let reads_policy =
        |scope: &String| matches!(scope.trim_end_matches(":read"), "all" | "policy_file");
    if session.is_person && !session.permissions.iter().any(reads_policy) {
        return run_as_member(args, context).await;
    }
    let call = EXPLAIN_POLICY
        .call([])
        .query("src", args.src)
        .query("dst", args.dst)
        .optional_query("proto", args.proto);
    let ExplainResponse(explained) = context.api()?.call(call).await?;
    context.out.result(text(&explained, args.verbose).trim_end(), &explained)
}

async fn run_as_member(args: ExplainArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let call = EXPLAIN_OWN
        .call([])
        .query("src", args.src)
        .query("dst", args.dst)
        .optional_query("proto", args.proto);
    let answer = context.api()?.call(call).await?;
    let request = answer.group.as_ref().zip(answer.request_url.as_ref());
    let link = or_empty(request.map(|(group, url)| {
        format!("\nRequest {group} with `hydrascale access request`, or at {url}")
    }));
    context.out.result(&format!("{}{link}", answer.text), &answer)
}

/// Formats the explanation as text.
fn text(explained: &Explanation, is_verbose: bool) -> String {
    let mut lines = Lines(headline(explained));
    if let Some(fault) = &explained.fault {
        lines
            .add(0, &format!("Warning: the current policy is not valid for this version: {fault}"));
    }
    for answer in &explained.answers {
        if is_verbose || explained.pairs > 1 {
            lines.0.push('\n');
            lines.pairs(answer);
        }
        lines.obstacle(answer);
        match is_verbose {
            true => lines.details(answer),
            false => lines.summary(answer),
        }
    }
    let more = explained.more_answers;
    if more != 0 {
        lines.0.push('\n');
        lines.add(
            0,
            &format!("and {}: specify fewer nodes to see all", counted(more, "more result")),
        );
    }
    if !is_verbose && explained.verdict != Verdict::Allowed {
        lines.add(0, "Add --verbose to see all steps and rules.");
    }
    lines.0
}

fn headline(explained: &Explanation) -> String {
    let port = or_empty(explained.port.map(|port| format!(" port {port}")));
    let protocol = explained.protocol.as_ref();
    let protocol = or_empty(protocol.map(|protocol| format!(" over {protocol}")));
    let version = match explained.policy_version {
        None => "without a policy".to_owned(),
        Some(version) => format!("by version {version} of the policy"),
    };
    let verdict = match explained.verdict {
        Verdict::Allowed => format!("ALLOWED {version}"),
        Verdict::Denied => format!("DENIED {version}"),
        Verdict::Blocked
            if explained.more_answers == 0 && explained.answers.iter().all(is_only_offline) =>
        {
            format!("ALLOWED {version}, but a node is offline")
        }
        Verdict::Blocked => format!("BLOCKED, although the traffic is allowed {version}"),
        Verdict::Mixed => format!(
            "ALLOWED for {} of {} pairs {version}",
            explained.allowed_pairs, explained.pairs
        ),
    };
    let unjudged = match explained.unjudged_pairs {
        0 => String::new(),
        more => format!(" ({} not evaluated: specify fewer nodes)", counted(more, "more pair")),
    };
    format!("{} to {}{port}{protocol}: {verdict}{unjudged}\n", explained.src, explained.dst,)
}

/// Returns true if the connection would work if its nodes were online.
fn is_only_offline(answer: &Answer) -> bool {
    answer.verdict == Verdict::Blocked
        && answer.obstacle.is_some()
        && answer.steps.iter().all(|step| step.problem.is_none() || step.stage == Stage::Presence)
}

struct Lines(String);

impl Lines {
    fn add(&mut self, depth: usize, text: &str) {
        let indent = "  ".repeat(depth);
        // Writing to a string does not fail.
        let _ = writeln!(self.0, "{indent}{text}");
    }

    fn pairs(&mut self, answer: &Answer) {
        let verdict = match is_only_offline(answer) {
            true => "allowed, but offline".to_owned(),
            false => lowercase(answer.verdict),
        };
        for pair in &answer.pairs {
            let (src, dst) = (end(&pair.src), end(&pair.dst));
            self.add(0, &format!("{src} -> {dst}: {verdict}"));
        }
        self.more(0, answer.more_pairs);
    }

    /// Adds the rules and the router of a working connection, and what the verdict cannot cover.
    fn summary(&mut self, answer: &Answer) {
        if !answer.allowed {
            return;
        }
        for rule in answer.rules.first().into_iter().chain(&answer.logins) {
            self.add(1, &format!("{}: {}", rule.place(), rule.reason));
        }
        for router in answer.routers.iter().filter(|router| router.used) {
            self.add(1, &format!("Router: {} ({})", router.name, router.route));
        }
        self.notes(answer);
    }

    fn details(&mut self, answer: &Answer) {
        self.add(1, "Steps");
        for step in &answer.steps {
            let mark = if step.problem.is_some() { "FAIL" } else { "ok" };
            let stage = lowercase(step.stage);
            let text = &step.text;
            self.add(2, &format!("{mark:4}  {stage:8}  {text}"));
        }
        self.rules("Allowed by", &answer.rules, answer.more_rules);
        self.rules("Nearly matching rules", &answer.close, answer.more_close);
        self.rules("SSH rules", &answer.logins, answer.more_logins);
        self.visibility(answer);
        let routers = &answer.routers;
        if !routers.is_empty() {
            self.add(1, "Routers");
        }
        for router in routers {
            let used = or_empty(router.used.then(|| ", used by the source".to_owned()));
            let (name, route, status) = (&router.name, &router.route, &router.status);
            self.add(2, &format!("{name} ({route}): {status}{used}"));
        }
        self.more(2, answer.more_routers);
        self.notes(answer);
    }

    fn notes(&mut self, answer: &Answer) {
        for note in &answer.notes {
            self.add(1, &format!("Note: {note}"));
        }
    }

    fn obstacle(&mut self, answer: &Answer) {
        let Some(step) = answer.obstacle.and_then(|index| answer.steps.get(index)) else {
            return;
        };
        self.add(1, &format!("Fix this first: {}", step.text));
        if let Some(problem) = &step.problem {
            self.add(2, &format!("Remedy: {}", problem.advice));
            if let Some(command) = &problem.command {
                self.add(3, command);
            }
        }
    }

    fn rules(&mut self, title: &str, rules: &[RuleReport], more: usize) {
        if !rules.is_empty() {
            self.add(1, title);
        }
        for rule in rules {
            self.add(2, &format!("{}: {}", rule.place(), rule.reason));
            self.add(3, &rule.text);
        }
        self.more(2, more);
    }

    fn visibility(&mut self, answer: &Answer) {
        if answer.visible == Some(false) {
            self.add(1, "Not in each other's netmap");
        } else if let Some(reverse) = &answer.reverse {
            let rule = reverse.place();
            self.add(1, &format!("In each other's netmap: {rule} allows the other direction"));
        } else if answer.visible == Some(true) {
            self.add(1, "In each other's netmap");
        }
    }

    fn more(&mut self, depth: usize, more: usize) {
        if more != 0 {
            self.add(depth, &format!("and {more} more"));
        }
    }
}

/// Formats one end of a connection: `laptop (alice)`, `web (tag:web)`, or an address.
fn end(end: &EndReport) -> String {
    let name = &end.name;
    match (end.tags.as_slice(), end.user.as_str()) {
        ([], "") => name.clone(),
        ([], user) => format!("{name} ({user})"),
        (tags, _) => format!("{name} ({})", tags.join(", ")),
    }
}

/// Returns the name of a verdict or a stage.
fn lowercase(variant: impl Debug) -> String {
    format!("{variant:?}").to_lowercase()
}
