//! The web console in Chromium, against three replicas with official clients.
//!
//! The steps and checks are in `node/console`. This file starts the processes, and executes the
//! script's requests for clients and faults.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::rest::Rest;
use hydrascale_kit::sso::{Provider, node_command};
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::traffic::flow::Flow;
use hydrascale_kit::{Context, Group, Scenario};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;

use crate::tailscaled::recorder::site::Site;

const LIMIT: Duration = Duration::from_secs(1500);
/// Time limit between two requests of the script.
const STEP_LIMIT: Duration = Duration::from_secs(900);
const REGISTRATIONS_AT_A_TIME: usize = 32;
const NEEDS: &[Program] = &[
    Program::Server,
    Program::Haproxy,
    Program::Tailscale,
    Program::Chromium,
    Program::NodePackages,
];
const WITH_SSH: &[Program] = &[
    Program::Server,
    Program::Haproxy,
    Program::Tailscale,
    Program::Chromium,
    Program::NodePackages,
    Program::Curl,
    Program::Ssh,
];
/// Sets the title and the clipboard, and prints a link and markup.
const ESCAPES: &str =
    r"printf '\33]0;taken\7\33]52;c;eA==\7\33]8;;https://a.test\7link\33]8;;\7 <b>bold</b>\n'";
const WITH_LIGHTHOUSE: &[Program] = &[
    Program::Server,
    Program::Haproxy,
    Program::Tailscale,
    Program::Chromium,
    Program::NodePackages,
    Program::Lighthouse,
];

pub(crate) fn group() -> Group {
    let scenario = |claim, run| Scenario::new(claim, LIMIT, NEEDS, run);
    let test = [scenario("the first run works, also after a kill", |context| {
        Box::pin(run(context, "first-run", Tls::Off))
    })];
    let ci = [
        scenario("every page shows its content and passes axe", |context| {
            Box::pin(run(context, "pages", Tls::Off))
        }),
        scenario("every form of a member works with its defaults", |context| {
            Box::pin(run(context, "forms-member", Tls::Off))
        }),
        scenario("two members review access, and an auditor exports its history", |context| {
            Box::pin(run(context, "reviews", Tls::Off))
        }),
    ];
    let release = [
        Scenario::new(
            "every role can submit the forms that it sees",
            4 * LIMIT,
            NEEDS,
            |context| Box::pin(run(context, "forms", Tls::Off)),
        ),
        scenario("forms change only what was edited, and keep what was typed", |context| {
            Box::pin(run(context, "edits", Tls::Off))
        }),
        scenario("refusals, suspensions and lockouts look like what they are", |context| {
            Box::pin(run(context, "sessions", Tls::Off))
        }),
        scenario("groups, users and the network agree with the access report", |context| {
            Box::pin(run(context, "agreement", Tls::Off))
        }),
        scenario("a member removes a laptop, and gets access for ten seconds", |context| {
            Box::pin(run(context, "member", Tls::Off))
        }),
        scenario("an operator switches between tailnets", |context| {
            Box::pin(run(context, "tailnets", Tls::Off))
        }),
        scenario("the common tasks work, also after kills", |context| {
            Box::pin(run(context, "tasks", Tls::Off))
        }),
        scenario("roles, bad input, conflicts and outages", |context| {
            Box::pin(run(context, "faults", Tls::Off))
        }),
        scenario("the form sets up single sign-on after a test login", |context| {
            Box::pin(run(context, "provider", Tls::Off))
        }),
        Scenario::new("a recorded SSH session is found and played", LIMIT, WITH_SSH, |context| {
            Box::pin(play_session(context))
        }),
    ];
    let on_request = [
        scenario("take the pictures of the guides", |context| {
            Box::pin(run(context, "pictures", Tls::Off))
        }),
        scenario("measure 1,000 and 10,000 machines", |context| {
            Box::pin(run(context, "scale", Tls::Off))
        })
        .alone("measures times"),
        Scenario::new("measure with Lighthouse", LIMIT, WITH_LIGHTHOUSE, |context| {
            Box::pin(run(context, "lighthouse", Tls::Balancer))
        })
        .alone("measures times"),
    ];
    let group = Group::new("console");
    group.test(test).ci(ci).release(release).on_request(on_request)
}

/// Line of the script. Replicas count from 0.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Request {
    /// Host name and flags of a client that joins with a key of `alice`.
    Join(String, String),
    /// Host name of a client that starts an interactive login.
    BeginLogin(String),
    /// Host name, command line, and a text that its output must come to contain.
    Expect(String, String, String),
    /// Host names of a client, and of the peer to which it opens a connection and keeps sending.
    Connect(String, String),
    /// Waits for the end of that connection, and returns the time since its last byte in milliseconds.
    Silence,
    /// Command line of `hydrascale`.
    Administer(String),
    /// Pre-auth key and host names of machines that register and stay offline.
    Register(String, Vec<String>),
    /// Account at the identity provider, and its groups.
    SetGroups(String, Vec<String>),
    /// Waits for a leader, and returns it.
    Leader,
    Kill(usize),
    Start(usize),
    /// Replicas that get new connections.
    RouteTo(Vec<usize>),
    CutOff(Option<usize>),
    Measured(String, String),
    /// Shows that a long script is not stuck.
    Continue,
    Fail(String),
    Finish,
}

struct Fixture {
    context: Context,
    tailnet: Tailnet,
    provider: Option<Provider>,
    clients: HashMap<String, Tailscaled>,
    flow: Option<Flow>,
}

async fn run(context: Context, script: &str, tls: Tls) -> Result<()> {
    let provider = Provider::start(&context, Duration::ZERO).await?;
    let roles = "\n  roles: {admin: [ops], auditor: [audit]}";
    // Without it the cluster has a warning. A leader that is killed can lose a rotated token.
    let refresh = match script {
        "pages" | "pictures" => "\n  refresh_interval: 1h",
        _ => "",
    };
    let oidc = match script {
        "provider" => String::new(),
        // These scripts assign the roles themselves.
        "forms" | "forms-member" | "edits" | "sessions" => {
            Provider::config("") + "webhooks: {allowed_networks: [127.0.0.0/8]}\n"
        }
        _ => Provider::config(&format!("{roles}{refresh}")),
    };
    let options = Options {
        tls,
        proxied: script == "faults",
        log_level: "info",
        blocks: oidc.leak(),
        ..Options::default()
    };
    let tailnet = Tailnet::start_with(&context, options).await?;
    run_script(context, script, tls, tailnet, Some(provider)).await
}

async fn play_session(context: Context) -> Result<()> {
    let mut site = Site::start(&context).await?;
    let _recorder = site.recorder("one", true).await?;
    let mut shell = site.open_shell("browser")?;
    shell.print("hello").await?;
    shell.enter(ESCAPES).await?;
    shell.exit().await?;
    site.expect_recording("browser", "complete", &["hello"]).await?;
    run_script(context, "recording", Tls::Off, site.tailnet, None).await
}

async fn run_script(
    context: Context,
    script: &str,
    tls: Tls,
    tailnet: Tailnet,
    provider: Option<Provider>,
) -> Result<()> {
    let mut fixture = Fixture {
        context: context.clone(),
        tailnet,
        provider,
        clients: HashMap::new(),
        flow: None,
    };
    let main = Path::new(env!("CARGO_MANIFEST_DIR")).join("node/console/main.js");
    let dir = context.scratch().join("browser");
    let mut command = node_command(&format!("require({main:?});"), &dir)?;
    command
        .args([script, &tls.url()])
        .args([Program::Chromium, Program::Server].map(Program::path));
    let mut process = Process::start(script, command, &dir.with_extension("log"))?;
    let log = process.log().clone();
    // The script waits for a line before each request.
    let mut answer = Value::Null;
    loop {
        let mark = log.mark();
        let input = process.stdin().context("the script has no stdin")?;
        input.write_all(format!("{answer}\n").as_bytes()).await?;
        let is_request = |line: &str| line.starts_with("request ");
        let line =
            log.wait_for("the script's next request", mark, STEP_LIMIT, is_request).await?.text;
        match fixture.execute(serde_json::from_str(&line["request ".len()..])?).await? {
            Some(next) => answer = next,
            None => return Ok(()),
        }
    }
}

impl Fixture {
    /// Returns the answer to a request; `None` if it is the last one.
    async fn execute(&mut self, request: Request) -> Result<Option<Value>> {
        let tailnet = &mut self.tailnet;
        match request {
            Request::Join(name, flags) => {
                let client = tailnet.join(&name, &flags).await?;
                self.clients.insert(name, client);
            }
            Request::BeginLogin(name) => {
                let client = Tailscaled::start(Program::Tailscale, &tailnet.client(&name)).await?;
                let url = client.begin_login("").await?;
                self.clients.insert(name, client);
                return Ok(Some(json!(url)));
            }
            Request::Expect(name, line, text) => {
                let client = self.clients.get(&name).context("unknown client")?;
                return Ok(Some(json!(client.expect(&line, &text).await?)));
            }
            Request::Connect(name, peer) => {
                let client = self.clients.get(&name).context("unknown client")?;
                self.flow = Some(Flow::open(client, &peer).await?);
            }
            Request::Silence => {
                let last = self.flow.take().context("no connection")?.last_byte().await?;
                return Ok(Some(json!(last.elapsed().as_millis())));
            }
            Request::Administer(line) => return tailnet.administer(&line).await.map(Some),
            Request::Register(key, names) => {
                let rest = Rest::new(&tailnet.cluster).await?;
                let all = stream::iter(&names)
                    .map(|name| rest.register(&key, name, &[]))
                    .buffer_unordered(REGISTRATIONS_AT_A_TIME);
                all.try_collect::<()>().await?;
            }
            Request::SetGroups(account, groups) => {
                let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
                self.provider.as_ref().context("no provider")?.set_groups(&account, &groups)?;
            }
            Request::Leader => return Ok(Some(json!(tailnet.cluster.leader().await?))),
            Request::Kill(replica) => tailnet.cluster.kill(replica).await?,
            Request::Start(replica) => drop(tailnet.cluster.up(replica).await?),
            Request::RouteTo(some) => {
                tailnet.balancer.route_to(|replica| some.contains(&replica)).await?
            }
            Request::CutOff(replica) => tailnet.cut_off(replica)?,
            Request::Measured(what, value) => self.context.measured(&what, value),
            Request::Continue => {}
            Request::Fail(reason) => bail!("{reason}"),
            Request::Finish => return Ok(None),
        }
        Ok(Some(Value::Null))
    }
}
