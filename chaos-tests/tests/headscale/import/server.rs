//! Single server in a directory with the files of headscale.

use std::fs;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, http, wait};
use serde_json::Value;
use tokio::process::Command;

pub(crate) const ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8085);
pub(crate) const NOISE_KEY: &str =
    "privkey:4848484848484848484848484848484848484848484848484848484848484848";
pub(crate) const STEP_LIMIT: Duration = Duration::from_secs(120);

pub(crate) struct Server {
    pub(crate) dir: PathBuf,
}

impl Server {
    /// Creates the files; `rows` fills the database, and an empty `policy` selects its policy.
    pub(crate) fn prepare(context: &Context, name: &str, rows: &str, policy: &str) -> Result<Self> {
        let dir = context.scratch().join(name);
        fs::create_dir(&dir)?;
        fs::write(dir.join("noise_private.key"), NOISE_KEY)?;
        let database = rusqlite::Connection::open(dir.join("db.sqlite"))?;
        database.execute_batch(&format!("BEGIN; {rows} COMMIT;"))?;
        let server = Self { dir };
        server.configure(&format!(
            "server_url: http://{ADDRESS}\nlisten_addr: {ADDRESS}\nunix_socket: {}/socket\n\
             noise: {{private_key_path: noise_private.key}}\ndb_path: db.sqlite\n\
             prefixes: {{v4: 100.64.0.0/10, v6: 'fd7a:115c:a1e0::/48', allocation: random}}\n\
             dns: {{base_domain: tail.test, override_local_dns: false}}\ncli: {{timeout: 60s}}",
            server.dir.display()
        ))?;
        if !policy.is_empty() {
            fs::write(server.dir.join("acl.yaml"), policy)?;
            server.configure("acl_policy_path: acl.yaml")?;
        }
        Ok(server)
    }

    /// Adds lines to the configuration.
    pub(crate) fn configure(&self, lines: &str) -> Result<()> {
        let path = self.dir.join("config.yaml");
        let mut file = fs::File::options().append(true).create(true).open(path)?;
        Ok(writeln!(file, "{lines}")?)
    }

    pub(crate) fn start(&self, flags: &[&str]) -> Result<Process> {
        let mut command = self.program();
        command.arg("serve").args(flags);
        Process::start("server", command, &self.dir.join("server.log"))
    }

    pub(crate) async fn wait_ready(&self) -> Result<()> {
        let is_ready = async || {
            let answer = http::get_local(&self.dir.join("socket"), "/health/ready", STEP_LIMIT)
                .await
                .ok()?;
            (answer.status == 200).then_some(())
        };
        wait::until("the server is ready", STEP_LIMIT, is_ready).await.map(drop)
    }

    pub(crate) async fn command(&self, line: &str) -> Result<Value> {
        let mut command = self.program();
        let done = command.args(line.split(' ')).args(["-o", "json"]).output().await?;
        ensure!(done.status.success(), "`{line}`: {}", String::from_utf8_lossy(&done.stderr));
        Ok(serde_json::from_slice(&done.stdout)?)
    }

    fn program(&self) -> Command {
        let mut command = Command::new(Program::Server.path());
        command.arg("--config").arg(self.dir.join("config.yaml"));
        command
    }
}
