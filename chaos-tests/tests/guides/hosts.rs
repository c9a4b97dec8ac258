//! Hosts of the guides. Each has its own network, host name and files.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::log::Mark;
use hydrascale_kit::network::netns;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use tokio::process::Command;

pub(super) const STEP_LIMIT: Duration = Duration::from_secs(60);
/// Address of the scenario's own namespace, which stands for the internet.
pub(super) const GATEWAY: &str = "10.0.0.1";
const ADDRESSES: [(&str, &str); 12] = [
    ("lb", "10.0.0.10"),
    ("r1", "10.0.0.11"),
    ("r2", "10.0.0.12"),
    ("r3", "10.0.0.13"),
    ("lb2", "10.0.0.14"),
    ("lb3", "10.0.0.15"),
    ("laptop", "10.0.0.20"),
    ("other", "10.0.0.21"),
    ("gateway", "10.0.0.30"),
    ("sensor", "10.0.0.31"),
    ("db", "10.0.0.40"),
    ("recorder", "10.0.0.41"),
];
const PATH: &str = "/opt/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Returns the path of a file in the repository.
pub(super) fn repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

pub(super) fn address(host: &str) -> Result<&'static str> {
    let found = ADDRESSES.iter().find(|(name, _)| *name == host);
    Ok(found.with_context(|| format!("unknown host {host}"))?.1)
}

pub(super) struct Hosts {
    /// Processes that keep the namespaces of the hosts.
    holders: BTreeMap<String, Process>,
    /// Addresses of names, for all hosts.
    records: BTreeMap<String, Vec<&'static str>>,
    /// Directory that all hosts have as `/opt/shared`.
    shared: PathBuf,
}

impl Hosts {
    pub(super) async fn start(context: &Context, names: &[&str]) -> Result<Self> {
        netns::ip("link add hub up type bridge")?;
        netns::ip(&format!("addr add {GATEWAY}/24 dev hub"))?;
        let mut hosts = Self {
            holders: BTreeMap::new(),
            records: BTreeMap::from([("localhost".to_owned(), vec!["127.0.0.1"])]),
            shared: context.in_subdir("shared")?.scratch().to_owned(),
        };
        for name in names {
            let holder = start_host(&context.in_subdir(name)?, name, &hosts.shared).await?;
            fs::write(hosts.shared.join(name), holder.pid().to_string())?;
            hosts.holders.insert((*name).to_owned(), holder);
            hosts.point(name, address(name)?)?;
        }
        Ok(hosts)
    }

    /// Makes `name` resolve to `address`, on all hosts and in the scenario.
    pub(super) fn point(&mut self, name: &str, address: &'static str) -> Result<()> {
        self.point_to_all(name, vec![address])
    }

    /// Like [`Self::point`], with several addresses in this order.
    pub(super) fn point_to_all(&mut self, name: &str, addresses: Vec<&'static str>) -> Result<()> {
        self.records.insert(name.to_owned(), addresses);
        let lines = self
            .records
            .iter()
            .flat_map(|(name, ips)| ips.iter().map(move |ip| format!("{ip} {name}\n")));
        Ok(fs::write("/etc/hosts", lines.collect::<String>())?)
    }

    /// Makes all hosts trust the certificates in a file, and no others.
    pub(super) fn trust(&self, certificates: &str) -> Result<()> {
        Ok(fs::write(self.shared.join("trusted.crt"), certificates)?)
    }

    /// Returns the path at which the scenario finds a file of a host.
    pub(super) fn path(&self, host: &str, path: &str) -> Result<PathBuf> {
        Ok(format!("/proc/{}/root{path}", self.pid(host)?).into())
    }

    fn pid(&self, host: &str) -> Result<u32> {
        let holder = self.holders.get(host);
        Ok(holder.with_context(|| format!("no host {host}"))?.pid())
    }

    /// Returns the command that runs a shell script as root on a host.
    pub(super) fn shell(&self, host: &str, script: &str) -> Result<Command> {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--target={}", self.pid(host)?))
            .args(["--mount", "--net", "--uts", "bash", "-ec"])
            .arg(format!("cd\n{script}"))
            .env_clear()
            .envs([("PATH", PATH), ("HOME", "/root")])
            .stdin(Stdio::null())
            .kill_on_drop(true);
        Ok(command)
    }

    /// Runs a script that is not part of a guide, and returns its output.
    pub(super) async fn run(&self, host: &str, script: &str) -> Result<String> {
        let done = self.shell(host, script)?.output().await?;
        let [output, errors] =
            [&done.stdout, &done.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        ensure!(done.status.success(), "{host}: {script}: {output}{errors}");
        Ok(output.into_owned())
    }
}

async fn start_host(context: &Context, name: &str, shared: &Path) -> Result<Process> {
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "--net", "--uts", "bash"])
        .arg(repository("chaos-tests/tests/guides/host.sh"))
        .args([name, address(name)?, GATEWAY])
        .args([shared, &repository(""), &Program::Server.path()])
        .arg(Program::Tailscale.path())
        .current_dir(context.scratch());
    let holder = Process::start(name, command, &context.scratch().join("host.log"))?;
    let is_ready = |line: &str| line == "ready";
    let log = holder.log();
    log.wait_for("the host is ready", Mark::START, STEP_LIMIT, is_ready).await?;
    Ok(holder)
}
