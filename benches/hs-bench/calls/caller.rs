//! Runs and times the lines of a script.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::load::{Activity, Figure};
use hydrascale_kit::rest::Rest;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Entry;
use super::script::{Call, Line};
use super::tailnet::Tailnet;

/// Time after which a call has failed.
const LIMIT: Duration = Duration::from_secs(120);
/// Number of runs of a request without an effect. The median counts.
const RUNS: usize = 3;
/// Duration of a request from which it is not repeated.
const SLOW: Duration = Duration::from_secs(2);

pub(super) struct Caller<'a> {
    cluster: &'a Cluster,
    rest: Rest,
    /// Working directory of the commands.
    dir: &'a Path,
    variables: BTreeMap<String, String>,
    /// Numbers of the laptop and of the user that were used last.
    node: usize,
    user: usize,
    _receiver: JoinSet<std::io::Result<()>>,
}

/// Response and cost of one request.
struct Timed {
    body: Bytes,
    wall: Duration,
    cpu: Duration,
}

impl<'a> Caller<'a> {
    pub(super) async fn new(cluster: &'a Cluster, tailnet: Tailnet, dir: &'a Path) -> Result<Self> {
        let Tailnet { company, mut policy, mut rest } = tailnet;
        // The first request of a replica fills its caches.
        rest.servers.truncate(1);
        policy["groups"]["group:new"] = json!([]);
        fs::write(dir.join("policy.json"), policy.to_string())?;
        fs::write(dir.join("assets.csv"), "serial,owned\nC02AB1,true\n")?;
        fs::write(
            dir.join("tailnet.yaml"),
            "dns:\n  records:\n  - {name: c.example, value: 10.0.0.3}\n",
        )?;
        let (url, receiver) = start_receiver().await?;
        policy["groups"]["group:newer"] = json!([]);
        let variables = BTreeMap::from([
            ("receiver".to_owned(), url),
            ("document".to_owned(), policy.to_string()),
            ("policy".to_owned(), Value::from(policy.to_string()).to_string()),
            ("server".to_owned(), format!("host-{}", company.servers_of(0).next().unwrap_or(0))),
        ]);
        let laptops = company.laptops();
        let user = company.roles().filter_map(|role| role.user()).count();
        let mut caller =
            Self { cluster, rest, dir, variables, node: laptops.start, user, _receiver: receiver };
        let key =
            caller.command("apikeys create --scope all,tailnets,cluster:secrets", true).await?;
        caller.rest.key = serde_json::from_slice(&key)?;
        caller.advance("$node+ $user+").await?;
        Ok(caller)
    }

    pub(super) const fn rest(&self) -> &Rest {
        &self.rest
    }

    pub(super) fn key(&self) -> &str {
        &self.rest.key
    }

    /// Runs a line, and adds its entry. A write also gets an entry for its dry run, if it has one.
    pub(super) async fn run(&mut self, line: &str, entries: &mut Vec<Entry>) -> Result<()> {
        self.advance(line).await?;
        let Line { saves, call } = Line::parse(line);
        let (name, wall, output) = match call {
            Call::Command(words) => {
                let begin = Instant::now();
                let output = self.command(words, saves.is_some()).await?;
                (words.to_owned(), begin.elapsed(), output)
            }
            Call::Request { method, path, body } => {
                let name = format!("{method} {path}");
                ensure!(!path.contains('{'), "the script has no line for it");
                let (path, body) = (self.expand(path), self.expand(body));
                let dry_run = path.replacen('/', "/dry-run/", 1);
                if method != "GET"
                    && let Ok(timed) = self.median(method, &dry_run, &body).await
                {
                    let detail = Some(Figure::millis("cpu", timed.cpu));
                    add(
                        entries,
                        Entry { name: format!("{name} (dry run)"), wall: timed.wall, detail },
                    );
                }
                let timed = match method {
                    "GET" => self.median(method, &path, &body).await?,
                    _ => self.request(method, &path, &body).await?,
                };
                (name, timed.wall, timed.body)
            }
        };
        add(entries, Entry { name, wall, detail: None });
        saves.map_or(Ok(()), |(variable, pointer)| self.save(variable, pointer, &output))
    }

    /// Takes the next laptop and the next user, if the line asks for them.
    async fn advance(&mut self, line: &str) -> Result<()> {
        if line.contains("$node+") || line.contains("$host+") {
            self.node += 1;
            let name = format!("host-{}", self.node);
            let shown = self.command(&format!("nodes show {name}"), true).await?;
            self.save("node", "/node/id", &shown)?;
            self.variables.insert("host".to_owned(), name);
        }
        if line.contains("$user+") || line.contains("$login+") {
            self.user -= 1;
            let name = format!("user{}", self.user);
            let listed = self.request("GET", &format!("v1/user?name={name}"), "").await?;
            self.save("user", "/users/0/id", &listed.body)?;
            self.variables.insert("login".to_owned(), name);
        }
        Ok(())
    }

    fn save(&mut self, variable: &str, pointer: &str, json: &[u8]) -> Result<()> {
        let json: Value = serde_json::from_slice(json)?;
        let value = json.pointer(pointer).with_context(|| format!("no {pointer} in {json}"))?;
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        self.variables.insert(variable.to_owned(), text);
        Ok(())
    }

    fn expand(&self, text: &str) -> String {
        self.variables.iter().rev().fold(text.to_owned(), |text, (name, value)| {
            text.replace(&format!("${name}+"), value).replace(&format!("${name}"), value)
        })
    }

    async fn command(&self, words: &str, as_json: bool) -> Result<Bytes> {
        let words = self.expand(words) + if as_json { " --output json" } else { "" };
        let mut command =
            self.cluster.replicas()[0].command_line(&Vec::from_iter(words.split(' ')));
        command.current_dir(self.dir).env("HOME", self.dir).stdin(Stdio::null());
        let output = timeout(LIMIT, command.output()).await??;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}", error.replace('\n', " "));
        Ok(output.stdout.into())
    }

    async fn median(&self, method: &str, path: &str, body: &str) -> Result<Timed> {
        let mut runs = vec![self.request(method, path, body).await?];
        while runs.len() < RUNS && runs[0].wall < SLOW {
            runs.push(self.request(method, path, body).await?);
        }
        runs.sort_by_key(|timed| timed.wall);
        Ok(runs.swap_remove(runs.len() / 2))
    }

    async fn request(&self, method: &str, path: &str, body: &str) -> Result<Timed> {
        let mut response = None;
        let send = async {
            let begin = Instant::now();
            let (status, body) =
                timeout(LIMIT, self.rest.send(method, path, body.to_owned())).await??;
            ensure!((200..300).contains(&status), "{status} {}", String::from_utf8_lossy(&body));
            response = Some((body, begin.elapsed()));
            Ok(())
        };
        let activities = Activity::during(&self.cluster.pids(), send).await?;
        let (body, wall) = response.context("no response")?;
        Ok(Timed { body, wall, cpu: activities.iter().map(|activity| activity.cpu).sum() })
    }
}

/// Returns the URL of a server that responds with 200, and its task.
async fn start_receiver() -> Result<(String, JoinSet<std::io::Result<()>>)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let routes = axum::Router::new().fallback(async |_: Bytes| ());
    Ok((url, JoinSet::from_iter([axum::serve(listener, routes).into_future()])))
}

/// Adds an entry, unless the script has made the same call before.
fn add(entries: &mut Vec<Entry>, entry: Entry) {
    if entries.iter().all(|earlier| earlier.name != entry.name) {
        entries.push(entry);
    }
}
