//! Effects of the keys and attributes of the policy on clients. The cases are in `effects.yaml`.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::log::Mark;
use hydrascale_kit::network::netns;
use hydrascale_kit::program::{Program, is_tailscale_at_least};
use hydrascale_kit::ssh::{OUTPUT, line_with, log_in};
use hydrascale_kit::{Context, wait, web};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::process::Command;

use crate::tailscaled::lock::lock_key;
use crate::tailscaled::relays::start_derper;
use crate::tailscaled::tailnet::Tailnet;

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tailscaled/effects.yaml");
/// Time limit until a client that has a policy behaves accordingly.
const LIMIT: Duration = Duration::from_secs(40);
/// Index of the address of the outside relay.
const DERPER: usize = 5;
const LAPTOP: &str = "100.64.0.1";

type Policy = Map<String, Value>;

#[derive(Deserialize)]
struct Table {
    base: Policy,
    cases: Vec<Case>,
}

/// Two policies, and what a client shows under only one of them.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    /// True if the short scenario has it too.
    ci: bool,
    /// Command that prepares a client, in the form of `look`.
    first: Option<String>,
    /// Additions to the base, for the first and for the second policy.
    without: Policy,
    with: Policy,
    /// Attribute of the laptop in the second policy.
    attr: Option<String>,
    /// Commands that run before each look, in its form.
    again: Vec<String>,
    /// A client, and a command of `tailscale`, a URL, `ssh` or `files`.
    look: String,
    /// Texts that only the second policy brings, and those that only the first one brings.
    gains: Vec<String>,
    loses: Vec<String>,
}

pub(crate) async fn some(context: Context) -> Result<()> {
    run(&context, |case| case.ci).await
}

pub(crate) async fn all(context: Context) -> Result<()> {
    run(&context, |_| true).await
}

async fn run(context: &Context, is_wanted: fn(&Case) -> bool) -> Result<()> {
    if !is_tailscale_at_least(102) {
        context.step("NOT APPLICABLE: clients before 1.102 lack some of the attributes");
        return Ok(());
    }
    let Table { base, cases } = serde_saphyr::from_str(&std::fs::read_to_string(CASES)?)?;
    let _derper = start_derper(context, DERPER)?;
    let mut site = Site::start(context, base).await?;
    let mut failures = Vec::new();
    for case in cases.iter().filter(|case| is_wanted(case)) {
        if let Err(error) = site.show(case).await {
            let name = case.attr.clone().unwrap_or_else(|| json!(case.with).to_string());
            failures.push(format!("{name}: {error:#}"));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

/// Two nodes of `alice`, which are both exit nodes.
struct Site {
    tailnet: Tailnet,
    laptop: Tailscaled,
    server: Tailscaled,
    base: Policy,
    /// Number of policies so far.
    policies: usize,
}

impl Site {
    async fn start(context: &Context, base: Policy) -> Result<Self> {
        let options = Options {
            dns_lines: "\n    split: {next.test: ['https://dns.nextdns.io/base']}",
            blocks: "taildrop:\n  enabled: false\n",
            ..Options::default()
        };
        let mut tailnet = Tailnet::start_with(context, options).await?;
        web::serve().await?;
        let laptop = tailnet.join("laptop", "--advertise-exit-node").await?;
        let server = tailnet.join("server", "--advertise-exit-node --ssh").await?;
        netns::add_account("deploy", server.user(), server.home())?;
        laptop.reach("server").await?;
        Ok(Self { tailnet, laptop, server, base, policies: 0 })
    }

    async fn show(&mut self, case: &Case) -> Result<()> {
        self.set_policy(&case.without, None).await?;
        if let Some(first) = &case.first {
            self.look(first).await?;
        }
        let before = self.expect(case, &case.loses, &case.gains).await;
        before.context("without it")?;
        self.set_policy(&case.with, case.attr.as_deref()).await?;
        let after = self.expect(case, &case.gains, &case.loses).await;
        after.context("with it")
    }

    /// Sets the base with additions, and waits until the running clients have it.
    async fn set_policy(&mut self, additions: &Policy, attribute: Option<&str>) -> Result<()> {
        self.policies += 1;
        let mark = format!("example.com/policy-{}/", self.policies);
        let attributes = json!([
            {"target": ["*"], "attr": [mark]},
            {"target": [LAPTOP], "attr": attribute.as_slice()},
        ]);
        let own = Policy::from_iter([("nodeAttrs".to_owned(), attributes)]);
        let mut policy = self.base.clone();
        for (key, value) in additions.clone().into_iter().chain(own) {
            match (policy.entry(key).or_insert(Value::Null), value) {
                (Value::Array(list), Value::Array(more)) => list.extend(more),
                (old, value) => *old = value,
            }
        }
        self.tailnet.set_policy(&policy.into()).await?;
        for client in [&self.laptop, &self.server] {
            if client.status().await?["BackendState"] == "Running" {
                client.expect_status(&mark).await?;
            }
        }
        Ok(())
    }

    /// Repeats a look until its output or its error has all texts of `present` and none of `absent`.
    async fn expect(&mut self, case: &Case, present: &[String], absent: &[String]) -> Result<()> {
        let look = &case.look;
        let what = format!("`{look}` shows {present:?} and not {absent:?}");
        wait::until_ok(&what, LIMIT, async || {
            for command in &case.again {
                self.look(command).await?;
            }
            let seen = self.look(look).await.unwrap_or_else(|error| format!("{error:#}"));
            let has = |text: &String| seen.contains(text);
            ensure!(present.iter().all(has) && !absent.iter().any(has), "{seen}");
            Ok(())
        })
        .await
    }

    async fn look(&mut self, look: &str) -> Result<String> {
        let (client, other, line) = match look.split_once(' ') {
            Some(("laptop", "ssh")) => return self.log_in_twice().await,
            Some(("laptop", line)) => (&self.laptop, &self.server, line),
            Some(("server", line)) => (&self.server, &self.laptop, line),
            _ => bail!("{look:?} names no client"),
        };
        let mut line = line.to_owned();
        if line.contains("PEERAPI") {
            let peer = client.peer(other.hostname()).await?;
            let url = peer["PeerAPIURL"][0].as_str().context("no peer API")?;
            line = line.replace("PEERAPI", url);
        }
        if line.contains("LOCKKEY") {
            line = line.replace("LOCKKEY", &lock_key(client).await?);
        }
        if line == "files" {
            output(Command::new("find").arg(client.home()).args(["-type", "f"])).await
        } else if line.starts_with("http://") {
            let mut curl = Command::new(Program::Curl.path());
            curl.env_clear().args(["-qisS", "--max-time", "3", "--proxy"]);
            output(curl.arg(client.proxy_url()).args(line.split(' '))).await
        } else {
            client.run(&line).await
        }
    }

    /// Logs in twice, approves each check, and returns how the second login was decided.
    async fn log_in_twice(&mut self) -> Result<String> {
        let mut decision = String::new();
        for _ in 0..2 {
            let login = log_in(&self.laptop)?;
            let texts = [OUTPUT, "/auth/", "does not permit", "Connection"];
            let decides = |line: &str| texts.iter().any(|text| line.contains(text));
            let line = login.log().wait_for("decision", Mark::START, LIMIT, decides);
            decision = line.await?.text.to_string();
            if let Some((_, id)) = decision.split_once("/auth/") {
                let approve = format!("auth approve --auth-id {}", id.trim());
                self.tailnet.administer(&approve).await?;
                line_with(&login, OUTPUT).await?;
            }
        }
        Ok(decision)
    }
}

async fn output(command: &mut Command) -> Result<String> {
    let done = command.kill_on_drop(true).output().await?;
    Ok(String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned())
}
