//! Network namespace outside the tailnet, with a link to the public addresses of the ingresses.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::network::netns;
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, certificate, wait};
use tokio::process::Command;

pub(super) const CLIENT_IP: &str = "198.51.100.2";
pub(super) const INGRESS_IPS: [&str; 2] = ["198.51.100.11", "198.51.100.12"];
const START_LIMIT: Duration = Duration::from_secs(30);

pub(super) struct Internet {
    /// Process that keeps the namespace.
    holder: Process,
    trusted: PathBuf,
}

impl Internet {
    pub(super) async fn start(context: &Context) -> Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--net", "sleep", "infinity"]);
        let holder = Process::start("internet", command, &context.scratch().join("internet.log"))?;
        let pid = holder.pid();
        let own = fs::read_link("/proc/self/ns/net")?;
        let look = async || {
            fs::read_link(format!("/proc/{pid}/ns/net")).ok().filter(|namespace| *namespace != own)
        };
        wait::until("the namespace exists", START_LIMIT, look).await?;
        netns::ip(&format!("link add public up type veth peer name eth0 netns {pid}"))?;
        for ip in INGRESS_IPS {
            netns::ip(&format!("addr add {ip}/24 dev public"))?;
        }
        let trusted = certificate::certificate(context.scratch());
        let internet = Self { holder, trusted };
        internet.run(&format!("ip addr add {CLIENT_IP}/24 dev eth0")).await?;
        internet.run("ip link set eth0 up").await?;
        Ok(internet)
    }

    /// Runs `curl` with the words of `line` and returns its output. It trusts Pebble.
    pub(super) async fn curl(&self, line: &str) -> Result<String> {
        let curl_path = Program::Curl.path();
        let curl = curl_path.display();
        let trusted = self.trusted.display();
        let options = format!("-q -fsS --noproxy * --max-time 30 --cacert {trusted}");
        self.run(&format!("{curl} {options} {line}")).await
    }

    async fn run(&self, line: &str) -> Result<String> {
        let done = Command::new("nsenter")
            .arg(format!("--net=/proc/{}/ns/net", self.holder.pid()))
            .args(line.split(' '))
            .kill_on_drop(true)
            .output()
            .await?;
        let errors = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "`{line}` failed: {errors}");
        Ok(String::from_utf8(done.stdout)?)
    }
}
