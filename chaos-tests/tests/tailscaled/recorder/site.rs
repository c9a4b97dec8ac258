//! A laptop, an SSH server and recorders, each on a host of its own.

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::clients::{ClientOptions, Tailscaled};
use hydrascale_kit::cluster::{Options, sum_of};
use hydrascale_kit::network::netns;
use hydrascale_kit::network::sites::{A, Host, Network};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::ssh::line_with;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, wait};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

pub(super) const LIMIT: Duration = Duration::from_secs(90);
/// User ID of the account `deploy`; no client has it.
const DEPLOY: u32 = 1999;

pub(crate) struct Site {
    pub(crate) tailnet: Tailnet,
    pub(super) laptop: Node,
    pub(super) server: Node,
    network: Network,
    context: Context,
}

pub(super) struct Node {
    pub(super) client: Tailscaled,
    pub(super) host: Host,
    pub(super) address: String,
}

impl Node {
    async fn join(options: &ClientOptions, flags: &str) -> Result<Self> {
        let flags = format!("--accept-dns=false {flags}");
        let client = Tailscaled::join_with(Program::Tailscale, options, &flags).await?;
        let address = client.run("ip -4").await?.trim().to_owned();
        Ok(Self { client, host: options.host.clone().context("no host")?, address })
    }
}

impl Site {
    pub(crate) async fn start(context: &Context) -> Result<Self> {
        let network = Network::start(context)?;
        let options = Options { sites: &[A; 3], ..Options::default() };
        network.add_replicas(options.sites)?;
        let mut tailnet = Tailnet::start_with(context, options).await?;
        let policy = json!({
            "tagOwners": {"tag:server": [], "tag:recorder": []},
            "grants": [{"src": ["alice@"], "dst": ["tag:server"], "ip": ["tcp:22"]}],
            "ssh": [{
                "action": "accept", "src": ["alice@"], "dst": ["tag:server"], "users": ["deploy"],
                "recorder": ["tag:recorder"], "enforceRecorder": true,
            }],
        });
        tailnet.set_policy(&policy).await?;
        let home = context.scratch().join("deploy");
        fs::create_dir(&home)?;
        chown(&home, Some(DEPLOY), Some(DEPLOY))?;
        netns::add_account("deploy", DEPLOY, &home)?;
        let laptop = tailnet.client("laptop").with_tun(&network.add_server(A)?);
        let mut server = tailnet.client("server").with_tun(&network.add_server(A)?);
        server.auth_key = tailnet.create_key("--tags tag:server").await?;
        let (laptop, server) =
            tokio::try_join!(Node::join(&laptop, ""), Node::join(&server, "--ssh"))?;
        laptop.client.reach("server").await?;
        Ok(Self { tailnet, laptop, server, network, context: context.clone() })
    }

    /// Starts a recorder, and only then its `tailscaled`. Waits until the server can use it.
    pub(crate) async fn recorder(&mut self, name: &str, has_tun: bool) -> Result<Recorder> {
        let host = self.network.add_server(A)?;
        let mut options = self.tailnet.client(name);
        options.auth_key = self.tailnet.create_key("--tags tag:recorder").await?;
        options = match has_tun {
            true => options.with_tun(&host),
            false => ClientOptions { host: Some(host.clone()), ..options },
        };
        let home = self.context.scratch().join(name);
        let process = start_recorder(&host, &home)?;
        let recorder = Recorder { process, node: Node::join(&options, "").await? };
        recorder.expect_health("ok").await?;
        self.server.client.expect("debug netmap", &format!("{}:80", recorder.node.address)).await?;
        self.server.client.reach(name).await?;
        Ok(recorder)
    }

    /// Starts a login with a terminal, whose command contains `name`.
    pub(crate) fn open_shell(&self, name: &str) -> Result<Shell> {
        let mut command = self.laptop.host.command(Program::Ssh.path());
        command
            .current_dir(self.laptop.client.home())
            .args([
                "-ttF/dev/null",
                "-oStrictHostKeyChecking=no",
                "-oUserKnownHostsFile=known_hosts",
            ])
            .arg(format!("deploy@{}", self.server.address))
            .arg(format!("NAME={name} sh"));
        let log = self.context.scratch().join(format!("ssh-{name}.log"));
        Ok(Shell { process: Process::start("ssh", command, &log)?, name: name.to_owned() })
    }

    /// Runs a whole session, and returns its entry in the list.
    pub(super) async fn record(&mut self, name: &str) -> Result<Value> {
        let mut shell = self.open_shell(name)?;
        shell.print("hello").await?;
        shell.exit().await?;
        self.expect_recording(name, "complete", &["hello"]).await
    }

    /// Waits until a session is listed, checks that it plays these words, and returns its entry.
    pub(crate) async fn expect_recording(
        &mut self,
        name: &str,
        ending: &str,
        words: &[&str],
    ) -> Result<Value> {
        let command = format!("NAME={name} sh");
        let found = wait::until_ok(&format!("the session {name} is listed"), LIMIT, async || {
            let listed = self.tailnet.administer("sessions list").await?;
            let mut all = listed.as_array().into_iter().flatten();
            all.find(|one| one["command"] == command).cloned().with_context(|| listed.to_string())
        })
        .await?;
        ensure!(found["ending"] == ending, "{found}");
        let (_, replica) = self.tailnet.cluster.running().last().context("no replica runs")?;
        let played = Command::new(Program::Server.path())
            .arg("--config")
            .arg(replica.dir().join("config.yaml"))
            .args(["sessions", "play", found["id"].as_str().context("no ID")?])
            .output()
            .await?;
        let text = String::from_utf8_lossy(&played.stdout);
        let has_all = words.iter().all(|word| text.contains(&format!("{name}-{word}")));
        ensure!(played.status.success() && has_all, "{played:?}");
        Ok(found)
    }

    pub(super) async fn expect_audit(&mut self, action: &str, text: &str) -> Result<()> {
        wait::until_ok(&format!("a record of {action} contains {text:?}"), LIMIT, async || {
            let records = self.tailnet.administer(&format!("audit list --action {action}")).await?;
            ensure!(records.to_string().contains(text), "{records}");
            Ok(())
        })
        .await
    }
}

pub(crate) struct Shell {
    pub(super) process: Process,
    name: String,
}

impl Shell {
    /// Makes the server print `NAME-WORD`, which the echo of the input does not contain.
    pub(crate) async fn print(&mut self, word: &str) -> Result<()> {
        self.enter(&format!("echo $NAME-{word}")).await?;
        line_with(&self.process, &format!("{}-{word}", self.name)).await.map(drop)
    }

    pub(crate) async fn exit(mut self) -> Result<()> {
        self.enter("exit").await?;
        let status = expect_exit(&mut self.process).await?;
        ensure!(status.success(), "the session {} has ended with {status}", self.name);
        Ok(())
    }

    pub(crate) async fn enter(&mut self, line: &str) -> Result<()> {
        let input = self.process.stdin().context("no input")?;
        Ok(input.write_all(format!("{line}\n").as_bytes()).await?)
    }
}

pub(crate) struct Recorder {
    pub(super) process: Process,
    pub(super) node: Node,
}

impl Recorder {
    pub(super) fn name(&self) -> &str {
        self.node.client.hostname()
    }

    pub(super) fn spool(&self) -> PathBuf {
        self.node.client.home().with_extension("spool")
    }

    pub(super) fn restart(&mut self) -> Result<()> {
        self.process = start_recorder(&self.node.host, self.node.client.home())?;
        Ok(())
    }

    pub(super) async fn expect_health(&self, text: &str) -> Result<()> {
        wait::until_ok(&format!("the health of {} is {text:?}", self.name()), LIMIT, async || {
            let health = self.get("health").await?;
            ensure!(health.trim_end().ends_with(text), "{health}");
            Ok(())
        })
        .await
    }

    pub(super) async fn expect_on_disk(&self, text: &str) -> Result<()> {
        wait::until_ok(&format!("the spool has {text:?}"), LIMIT, async || {
            let mut files = fs::read_dir(self.spool().join("pending"))?.flatten();
            let has = |path| fs::read_to_string(path).is_ok_and(|content| content.contains(text));
            ensure!(files.any(|file| has(file.path())), "no file has it");
            Ok(())
        })
        .await
    }

    pub(super) async fn metric(&self, name: &str) -> Result<f64> {
        Ok(sum_of(&self.get("metrics").await?, &format!("hydrascale_recorder_{name}")))
    }

    async fn get(&self, path: &str) -> Result<String> {
        let mut curl = self.node.host.command(Program::Curl.path());
        curl.args(["-sS", "--noproxy", "*", &format!("http://127.0.0.1:9092/{path}")]);
        let done = curl.output().await?;
        ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        Ok(String::from_utf8(done.stdout)?)
    }
}

/// Starts a recorder beside the `tailscaled` whose directory is `home`.
fn start_recorder(host: &Host, home: &Path) -> Result<Process> {
    let mut command = host.command(Program::Server.path());
    command
        .args(["recorder", "--tailscaled-socket"])
        .arg(home.join("tailscaled.sock"))
        .arg("--spool-dir")
        .arg(home.with_extension("spool"));
    Process::start("recorder", command, &home.with_extension("recorder.log"))
}

pub(super) async fn expect_exit(process: &mut Process) -> Result<ExitStatus> {
    let what = format!("{} exits", process.name());
    Ok(wait::until(&what, LIMIT, async || process.try_status()).await?.0)
}
