//! The `policy explain` command.

use std::fmt::Write as _;

use clap::Args;
use hydrascale_api_types::policy::{EXPLAIN_POLICY, ExplainResponse};
use hydrascale_policy::explain::{
    Answer, EndReport, Explanation, OverallResult, RuleKind, RuleReport,
};

use crate::context::Context;
use crate::table::or_empty;

/// Arguments of `policy explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Source: a user (alice@), group, tag, autogroup, node (name or id) or IP address
    src: String,
    /// Destination: same forms, or a host of the policy; put an IPv6 address with a port in
    /// brackets
    #[arg(value_name = "DST[:PORT]")]
    dst: String,
    /// Protocol: tcp, udp, icmp, or another name or number [default: TCP or UDP]
    #[arg(long)]
    proto: Option<String>,
}

pub(super) async fn run(args: ExplainArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let call = EXPLAIN_POLICY
        .call([])
        .query("src", args.src)
        .query("dst", args.dst)
        .optional_query("proto", args.proto);
    let ExplainResponse(explained) = context.api()?.call(call).await?;
    context.out.result(text(&explained).trim_end(), &explained)
}

/// Formats the explanation as text.
fn text(explained: &Explanation) -> String {
    let mut lines = Lines(headline(explained));
    if let Some(fault) = &explained.fault {
        lines.add(
            0,
            &format!("Warning: the policy in force is not valid for this version: {fault}"),
        );
    }
    for answer in &explained.answers {
        lines.0.push('\n');
        lines.answer(answer);
    }
    let more = explained.more_answers;
    if more != 0 {
        lines.0.push('\n');
        lines.add(
            0,
            &format!("and {more} more results: specify fewer nodes to see them"),
        );
    }
    lines.0
}

fn headline(explained: &Explanation) -> String {
    let port = or_empty(explained.port.map(|port| format!(" port {port}")));
    let protocol = explained.protocol.as_ref();
    let protocol = or_empty(protocol.map(|protocol| format!(" over {protocol}")));
    let verdict = match explained.verdict {
        OverallResult::Allowed => "ALLOWED".to_owned(),
        OverallResult::Denied => "DENIED".to_owned(),
        OverallResult::Mixed => format!(
            "ALLOWED for {} of {} pairs",
            explained.allowed_pairs, explained.pairs
        ),
    };
    let unjudged = match explained.unjudged_pairs {
        0 => String::new(),
        more => format!(" ({more} more pairs were not evaluated: specify fewer nodes)"),
    };
    let version = match explained.policy_version {
        None => "without a policy".to_owned(),
        Some(version) => format!("by version {version} of the policy"),
    };
    format!(
        "{} to {}{port}{protocol}: {verdict} {version}{unjudged}\n",
        explained.src, explained.dst,
    )
}

struct Lines(String);

impl Lines {
    fn add(&mut self, depth: usize, text: &str) {
        let indent = "  ".repeat(depth);
        // Writing to a string does not fail.
        let _ = writeln!(self.0, "{indent}{text}");
    }

    fn answer(&mut self, answer: &Answer) {
        let verdict = if answer.allowed { "allowed" } else { "denied" };
        for pair in &answer.pairs {
            let (src, dst) = (end(&pair.src), end(&pair.dst));
            self.add(0, &format!("{src} -> {dst}: {verdict}"));
        }
        self.more(0, answer.more_pairs);
        self.rules("Allowed by", &answer.rules, answer.more_rules);
        self.rules("Nearly matching rules", &answer.close, answer.more_close);
        self.rules("SSH rules", &answer.logins, answer.more_logins);
        self.visibility(answer);
        let routers = &answer.routers;
        if !routers.is_empty() {
            self.add(1, "Routed by");
        }
        for router in routers {
            let used = if router.used {
                ""
            } else {
                ", not used by the source"
            };
            let (name, route) = (&router.name, &router.route);
            self.add(2, &format!("{name} ({route}{used})"));
        }
        self.more(2, answer.more_routers);
        for note in &answer.notes {
            self.add(1, &format!("Note: {note}"));
        }
    }

    fn rules(&mut self, title: &str, rules: &[RuleReport], more: usize) {
        if !rules.is_empty() {
            self.add(1, title);
        }
        for rule in rules {
            self.add(2, &format!("{}: {}", place(rule), rule.reason));
            self.add(3, &rule.text);
        }
        self.more(2, more);
    }

    fn visibility(&mut self, answer: &Answer) {
        if answer.visible == Some(false) {
            self.add(1, "Not in each other's netmap: no rule connects them");
        } else if let Some(reverse) = &answer.reverse {
            let rule = place(reverse);
            self.add(
                1,
                &format!("In each other's netmap: {rule} allows the other direction"),
            );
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

/// Formats the position of a rule: `acls[0] (line 3, column 5)`.
fn place(rule: &RuleReport) -> String {
    let list = match rule.kind {
        RuleKind::Acl => "acls",
        RuleKind::Grant => "grants",
        RuleKind::Ssh => "ssh",
        RuleKind::Default => return "default".to_owned(),
    };
    let (index, line, column) = (rule.index, rule.line, rule.column);
    format!("{list}[{index}] (line {line}, column {column})")
}
