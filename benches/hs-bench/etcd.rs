//! Cluster of three etcd members with default settings, for comparison of failover times and
//! write rates.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::http::{self, Endpoint};
use hydrascale_kit::network::address::replica_ip;
use hydrascale_kit::network::sites::Host;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::traffic::writes::Api;
use hydrascale_kit::{Context, wait};
use serde_json::{Value, json};
use tokio::process::Command;

const MEMBERS: usize = 3;
const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;
const ASK_LIMIT: Duration = Duration::from_secs(1);
const TRANSFER_LIMIT: Duration = Duration::from_secs(2);
const LEADER_LIMIT: Duration = Duration::from_secs(30);

/// Request that puts one key through etcd's JSON API.
pub(crate) const PUT: Api = Api {
    path: "/v3/kv/put",
    body: |number| {
        let key = data_encoding::BASE64.encode(format!("key-{number}").as_bytes());
        format!(r#"{{"key":"{key}","value":"dmFsdWU="}}"#)
    },
};

/// The members of the etcd cluster. Their processes are killed when it is dropped.
pub(crate) struct Etcd {
    scratch: PathBuf,
    members: Vec<Option<Process>>,
    /// Host of each member; empty if they run on loopback.
    hosts: Vec<Host>,
}

impl Etcd {
    /// Starts all members and waits for a leader.
    pub(crate) async fn start(context: &Context) -> Result<Self> {
        Self::start_on(context, Vec::new()).await
    }

    /// Like [`Self::start`], with each member on one of these hosts.
    pub(crate) async fn start_on(context: &Context, hosts: Vec<Host>) -> Result<Self> {
        let mut etcd = Self {
            hosts,
            scratch: context.scratch().to_owned(),
            members: (0..MEMBERS).map(|_| None).collect(),
        };
        for index in 0..MEMBERS {
            etcd.up(index)?;
        }
        etcd.leader().await?;
        Ok(etcd)
    }

    /// Returns the number of members.
    pub(crate) const fn size(&self) -> usize {
        self.members.len()
    }

    /// Returns the process ids of the running members.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.members.iter().flatten().map(Process::pid).collect()
    }

    /// Starts a stopped member.
    pub(crate) fn up(&mut self, index: usize) -> Result<()> {
        let name = |index: usize| format!("etcd-{index}");
        let peer = |index: usize| format!("http://{}:{PEER_PORT}", self.ip(index));
        let all: Vec<String> =
            (0..MEMBERS).map(|index| format!("{}={}", name(index), peer(index))).collect();
        let client = format!("http://{}", self.address(index));
        let mut command = match self.hosts.get(index) {
            Some(host) => host.command(Program::Etcd.path()),
            None => Command::new(Program::Etcd.path()),
        };
        command
            .args(["--name", &name(index), "--data-dir"])
            .arg(self.scratch.join(name(index)))
            .args(["--listen-client-urls", &client])
            .args(["--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer(index)])
            .args(["--initial-advertise-peer-urls", &peer(index)])
            .args(["--initial-cluster", &all.join(",")])
            .env("ETCD_UNSUPPORTED_ARCH", std::env::consts::ARCH);
        let log = self.scratch.join(format!("{}.log", name(index)));
        let started = Process::start(&name(index), command, &log)?;
        *self.member(index)? = Some(started);
        Ok(())
    }

    /// Kills a member with SIGKILL.
    pub(crate) async fn kill(&mut self, index: usize) -> Result<()> {
        let running = self.member(index)?.take();
        running.context("the etcd member is not running")?.kill().await
    }

    /// Returns the index of the leader, according to its own status.
    pub(crate) async fn leader(&self) -> Result<usize> {
        let known = async || {
            for index in 0..MEMBERS {
                if self.is_leader(index).await.unwrap_or(false) {
                    return Some(index);
                }
            }
            None
        };
        let (leader, _) = wait::until("an etcd member is leader", LEADER_LIMIT, known).await?;
        Ok(leader)
    }

    /// Waits until a member knows the leader.
    pub(crate) async fn wait_ready(&self, index: usize) -> Result<()> {
        let follows = async || {
            let status = self.status(index).await.ok()?;
            status["leader"].as_str().filter(|id| *id != "0").map(drop)
        };
        wait::until("the etcd member knows the leader", LEADER_LIMIT, follows).await?;
        Ok(())
    }

    /// Returns the client endpoint of a member.
    pub(crate) fn endpoint(&self, index: usize) -> Endpoint {
        Endpoint::Tcp(self.address(index))
    }

    /// Returns the client address of a member.
    pub(crate) fn address(&self, index: usize) -> SocketAddr {
        SocketAddr::from((self.ip(index), CLIENT_PORT))
    }

    /// Asks the leader to hand over to the member `to`.
    pub(crate) async fn transfer(&self, leader: usize, to: usize) -> Result<()> {
        let body = json!({"targetID": self.status(to).await?["header"]["member_id"]}).to_string();
        let path = "/v3/maintenance/transfer-leadership";
        let answer = http::post(&self.endpoint(leader), path, &body, TRANSFER_LIMIT).await?;
        ensure!(answer.status == 200, "etcd refused the transfer: {answer:?}");
        Ok(())
    }

    fn ip(&self, index: usize) -> Ipv4Addr {
        self.hosts.get(index).map_or_else(|| replica_ip(index), Host::ip)
    }

    async fn is_leader(&self, index: usize) -> Result<bool> {
        let status = self.status(index).await?;
        let own = status["header"]["member_id"].as_str();
        Ok(own.is_some() && status["leader"].as_str() == own)
    }

    async fn status(&self, index: usize) -> Result<Value> {
        let to = self.endpoint(index);
        let answer = http::post(&to, "/v3/maintenance/status", "{}", ASK_LIMIT).await?;
        Ok(serde_json::from_str(&answer.body)?)
    }

    fn member(&mut self, index: usize) -> Result<&mut Option<Process>> {
        self.members.get_mut(index).with_context(|| format!("no etcd member {index}"))
    }
}
